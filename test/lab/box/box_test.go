// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package box

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weftnet/weft/internal/eventually"
)

// ownerVariable makes the test binary create a box, print its PID and wait to be killed.
const ownerVariable = "WEFT_BOX_OWNER"

func TestMain(m *testing.M) {
	Init()
	if log := os.Getenv(ownerVariable); log != "" {
		if err := runOwner(log); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
	}
	os.Exit(m.Run())
}

func runOwner(log string) error {
	b, err := New("owned", os.Stderr)
	if err != nil {
		return err
	}
	if _, err := b.Start(Process{Name: "sleep", Args: []string{"/bin/sleep", "1000"}, Log: log}); err != nil {
		return err
	}
	fmt.Println(b.PID())
	select {}
}

func newBox(t *testing.T, listeners ...*net.TCPListener) *Box {
	t.Helper()
	if os.Getuid() != 0 {
		t.Skip("needs root")
	}
	b, err := New(t.Name(), os.Stderr, listeners...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := b.Close(); err != nil {
			t.Error(err)
		}
	})
	return b
}

func shell(t *testing.T, name, script string) Process {
	t.Helper()
	return Process{
		Name: name,
		Args: []string{"/bin/sh", "-c", script},
		Env:  []string{"PATH=/usr/sbin:/usr/bin:/sbin:/bin"},
		Log:  filepath.Join(t.TempDir(), name),
	}
}

func output(t *testing.T, p Process) string {
	t.Helper()
	content, err := os.ReadFile(p.Log)
	if err != nil {
		t.Fatal(err)
	}
	return string(content)
}

// A new box has only a loopback interface, which is up.
func TestOwnNetwork(t *testing.T) {
	b := newBox(t)
	p := shell(t, "links", "ip -o link")
	if err := b.Run(t.Context(), p); err != nil {
		t.Fatal(err, output(t, p))
	}
	links := strings.Split(strings.TrimSpace(output(t, p)), "\n")
	if len(links) != 1 || !strings.Contains(links[0], "lo: <LOOPBACK,UP,LOWER_UP>") {
		t.Errorf("links of the box: %q", links)
	}
}

// Exit codes, fatal signals and start failures are reported.
func TestStatus(t *testing.T) {
	b := newBox(t)
	if err := b.Run(t.Context(), shell(t, "fail", "exit 3")); err == nil || !strings.Contains(err.Error(), "exit status 3") {
		t.Errorf("got %v, want exit status 3", err)
	}
	p := shell(t, "long", "exec sleep 1000")
	r, err := b.Start(p)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := b.Start(p); err == nil {
		t.Error("starting a process with a duplicate name succeeded")
	}
	if err := b.End(t.Context(), "long", syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	<-r.Done()
	if r.Status() != "signal: killed" {
		t.Errorf("status %q, want signal: killed", r.Status())
	}
	if _, err := b.Start(Process{Name: "absent", Args: []string{"/no/such/program"}, Log: p.Log}); err == nil {
		t.Error("starting a missing binary succeeded")
	}
}

func TestOrphanIsReaped(t *testing.T) {
	b := newBox(t)
	if err := b.Run(t.Context(), shell(t, "parent", "sleep 0.2 &")); err != nil {
		t.Fatal(err)
	}
	eventually.True(t, "the orphan to be reaped", func() bool { return len(childrenOf(t, b.PID())) == 0 })
}

// A listener on the host forwards to a server inside the box.
func TestForward(t *testing.T) {
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	b := newBox(t, l)
	l.Close()
	if err := b.Forward(0, "127.0.0.1:80"); err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "index.html"), []byte("inside"), 0o644); err != nil {
		t.Fatal(err)
	}
	if _, err := b.Start(shell(t, "httpd", "exec busybox httpd -f -p 127.0.0.1:80 -h "+dir)); err != nil {
		t.Fatal(err)
	}
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	eventually.NoError(t, "a response", func() error {
		response, err := client.Get("http://" + l.Addr().String() + "/index.html")
		if err != nil {
			return err
		}
		defer response.Body.Close()
		if text, _ := bufio.NewReader(response.Body).ReadString(0); text != "inside" {
			t.Errorf("response = %q, want inside", text)
		}
		return nil
	})
}

// A command started in a box sees the box's root and processes.
func TestRoot(t *testing.T) {
	b := newBox(t)
	source := filepath.Join(t.TempDir(), "source")
	if err := os.WriteFile(source, []byte("text"), 0o644); err != nil {
		t.Fatal(err)
	}
	err := b.SetRoot(Root{
		Hostname: "inside",
		Size:     "16m",
		Memory:   []string{"/run", "/tmp"},
		Fresh:    []string{"/var/lib/fresh", "/etc/cni"},
		Bind:     map[string]string{"/lab/bound": source},
		Copy:     map[string]string{"/lab/copied": source},
		Write:    map[string][]byte{"/var/lib/fresh/written": []byte("text")},
	})
	if err != nil {
		t.Fatal(err)
	}

	cmd := exec.Command("/bin/sh", "-c", "hostname; cat /lab/bound /lab/copied /var/lib/fresh/written; echo; ls -A /tmp /etc/cni; cat /proc/1/comm; touch /made-by-a-test; ls /sys/class/net")
	out := filepath.Join(t.TempDir(), "out")
	f, err := os.Create(out)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	cmd.Stdout, cmd.Stderr = f, f
	if err := b.StartInside(cmd); err != nil {
		t.Fatal(err)
	}
	if err := cmd.Wait(); err != nil {
		t.Error(err)
	}

	got, _ := os.ReadFile(out)
	if want := "inside\ntexttexttext\n/etc/cni:\n\n/tmp:\nexe\nlo\n"; string(got) != want {
		t.Errorf("the box shows %q, want %q", got, want)
	}
	if _, err := os.Stat("/made-by-a-test"); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("a file written in the box exists on the host: %v", err)
	}
}

// A pod with hostUsers: false does this.
func TestUserNamespaceMountsProc(t *testing.T) {
	b := newBox(t)
	p := shell(t, "unshare", "unshare --user --map-root-user --pid --fork --mount-proc test -d /proc/1")
	p.Log = "/logs/unshare"
	logs := t.TempDir()
	if err := b.SetRoot(Root{Size: "16m", Bind: map[string]string{"/logs": logs}}); err != nil {
		t.Fatal(err)
	}
	if err := b.Run(t.Context(), p); err != nil {
		t.Fatal(err, output(t, Process{Log: filepath.Join(logs, "unshare")}))
	}
}

// Killing the owner kills every process in the box.
func TestOwnerKilled(t *testing.T) {
	if os.Getuid() != 0 {
		t.Skip("needs root")
	}

	owner := exec.Command(os.Args[0])
	owner.Env = append(os.Environ(), ownerVariable+"="+filepath.Join(t.TempDir(), "log"))
	owner.Stderr = os.Stderr
	stdout, err := owner.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := owner.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { owner.Process.Kill() })

	line, err := bufio.NewReader(stdout).ReadString('\n')
	if err != nil {
		t.Fatal(err)
	}
	pid, err := strconv.Atoi(strings.TrimSpace(line))
	if err != nil {
		t.Fatal(err)
	}
	child := childrenOf(t, pid)
	if len(child) != 1 {
		t.Fatalf("children of init = %q, want one", child)
	}

	if err := owner.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	owner.Wait()
	for _, p := range append(child, strconv.Itoa(pid)) {
		eventually.True(t, "process "+p+" to exit", func() bool { return !alive(p) })
	}
}

// childrenOf returns the child PIDs of all threads of a process.
func childrenOf(t *testing.T, pid int) []string {
	t.Helper()
	threads, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/children", pid))
	if err != nil {
		t.Fatal(err)
	}
	var all []string
	for _, f := range threads {
		content, err := os.ReadFile(f)
		if err != nil {
			continue // the thread has exited
		}
		all = append(all, strings.Fields(string(content))...)
	}
	return all
}

// alive reports whether a process exists and is not a zombie.
func alive(pid string) bool {
	stat, err := os.ReadFile("/proc/" + pid + "/stat")
	return err == nil && !strings.Contains(string(stat), ") Z ")
}

func TestRequestsToAHungVMFail(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		conn, guest := net.Pipe()
		defer guest.Close()
		go io.Copy(io.Discard, guest)
		b := Connect("hung", conn)
		start := time.Now()

		_, err := b.Start(Process{Name: "first"})
		if err == nil || !strings.Contains(err.Error(), "box hung did not answer") {
			t.Fatalf("first request: got %v, want a timeout", err)
		}

		if err := b.Signal("first", syscall.SIGKILL); err == nil {
			t.Error("the second request succeeded")
		}
		if waited := time.Since(start); waited != answerTimeout {
			t.Errorf("two requests waited %s, want %s", waited, answerTimeout)
		}
	})
}

// exitingVM returns the connection to a VM that reads one request, sends its last words and exits.
func exitingVM(lastWords string) net.Conn {
	conn, guest := net.Pipe()
	go func() {
		defer guest.Close()
		bufio.NewReader(guest).ReadString('\n')
		io.WriteString(guest, lastWords)
	}()
	return conn
}

// A pausingConn holds its caller after a write, as a busy scheduler may.
type pausingConn struct {
	net.Conn
	until <-chan struct{}
}

func (c *pausingConn) Write(p []byte) (int, error) {
	n, err := c.Conn.Write(p)
	<-c.until
	return n, err
}

func TestLastAnswerOfAVMCounts(t *testing.T) {
	for range 50 { // a select between the answer and the exit would choose at random
		conn := &pausingConn{Conn: exitingVM(`{"id":1}`)}
		b := Connect("last", conn)
		conn.until = b.Gone()

		if err := b.Ping(); err != nil {
			t.Fatalf("the request was answered, but failed: %v", err)
		}
	}
}

func TestUnansweredRequestsFailAtOnceWhenAVMExits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := Connect("ended", exitingVM(""))
		start := time.Now()

		for _, request := range []string{"before the exit", "after the exit"} {
			if err := b.Ping(); err == nil || err.Error() != "box ended has exited" {
				t.Errorf("request %s: got %v, want that the box has exited", request, err)
			}
		}
		if waited := time.Since(start); waited != 0 {
			t.Errorf("the requests waited %s", waited)
		}
	})
}
