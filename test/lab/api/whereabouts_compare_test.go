// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package api_test

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"k8s.io/client-go/tools/clientcmd"

	ipamcmd "github.com/weftnet/weft/internal/cli/ipam"
	"github.com/weftnet/weft/internal/ipam"
	"github.com/weftnet/weft/internal/ipam/lease"
	"github.com/weftnet/weft/test/lab"
	"github.com/weftnet/weft/test/lab/build"
)

type whereaboutsRange struct {
	Range   string   `json:"range,omitempty"`
	Start   string   `json:"range_start,omitempty"`
	End     string   `json:"range_end,omitempty"`
	Exclude []string `json:"exclude,omitempty"`
}

type whereaboutsKeys struct {
	whereaboutsRange
	Type      string             `json:"type"`
	Ranges    []whereaboutsRange `json:"ipRanges,omitempty"`
	Space     string             `json:"network_name,omitempty"`
	Gateway   string             `json:"gateway,omitempty"`
	Addresses json.RawMessage    `json:"addresses,omitempty"`
	Routes    json.RawMessage    `json:"routes,omitempty"`
	DNS       json.RawMessage    `json:"dns,omitempty"`
	Path      string             `json:"configuration_path,omitempty"`
}

func (k whereaboutsKeys) String() string {
	k.Type = "whereabouts"
	text, _ := json.Marshal(k)
	return `{"cniVersion":"1.0.0","name":"net","type":"macvlan","ipam":` + string(text) + `}`
}

// generateWhereaboutsRange returns a range of at most 16 addresses, and an address in or near it.
func generateWhereaboutsRange(random *rand.Rand, id int, v6 bool) (r whereaboutsRange, near string) {
	format, bits := "10.72.%d.%d", 32
	if v6 {
		format, bits = "fd72:%x::%x", 128
	}
	hostBits := []int{1, 2, 3, 3, 3, 4, 4, 4}[random.IntN(8)]
	inside := func() string { return fmt.Sprintf(format, id, 16+random.IntN(1<<hostBits)) }
	around := func() string { return fmt.Sprintf(format, id, 15+random.IntN(1<<hostBits+2)) }
	r.Range = fmt.Sprintf("%s/%d", inside(), bits-hostBits)
	if random.IntN(4) == 0 {
		r.Range = around() + "-" + r.Range
	}
	if random.IntN(4) == 0 {
		r.Range = strings.ReplaceAll(r.Range, ".72.", ".072.")
	}
	if random.IntN(2) == 0 {
		r.Start = around()
	}
	if random.IntN(2) == 0 {
		r.End = around()
	}
	for range random.IntN(3) {
		r.Exclude = append(r.Exclude, []string{around(), fmt.Sprintf("%s/%d", around(), bits-1)}[random.IntN(2)])
	}
	return r, around()
}

func generateWhereaboutsKeys(id int) (k whereaboutsKeys) {
	random := rand.New(rand.NewPCG(1, uint64(id)))
	v6 := random.IntN(2) == 0
	k.whereaboutsRange, k.Gateway = generateWhereaboutsRange(random, id, v6)
	k.Space = []string{"", "blue", "a-b"}[random.IntN(3)]
	if random.IntN(2) == 0 {
		k.Gateway = ""
	}
	if random.IntN(3) == 0 {
		other, _ := generateWhereaboutsRange(random, id, !v6)
		k.Ranges = append(k.Ranges, other)
	}
	if random.IntN(3) == 0 {
		k.Addresses = []byte(`[{"address":"192.0.2.7/24","gateway":"192.0.2.1"}]`)
		k.Routes = []byte(`[{"dst":"0.0.0.0/0"},{"dst":"198.51.100.0/24","gw":"192.0.2.2"}]`)
		k.DNS = []byte(`{"nameservers":["192.0.2.53"],"search":["example.com"]}`)
	}
	return k
}

type comparedResult struct {
	IPs    []struct{ Address, Gateway string }
	Routes []struct{ Dst, GW string }
	DNS    struct{ Nameservers, Search []string }
}

// comparedADDs is more than any generated range can serve.
const comparedADDs = 15

// weftResults allocates until the first error.
func weftResults(t *testing.T, k whereaboutsKeys) (all []comparedResult) {
	t.Helper()
	config, err := ipam.Parse([]byte(k.String()), nil)
	if err != nil {
		return nil
	}

	allocator := lease.New(lease.Config{
		Store:   lease.NewMemory(),
		Node:    "takeover",
		Log:     slog.New(slog.DiscardHandler),
		Journal: func() (string, error) { return "journal", nil },
		Check:   func(lease.Holder, netip.Addr) (ipam.TokenState, error) { return ipam.TokenLive, nil },
	})

	for i := range comparedADDs {
		request, err := config.Request(nil, nil)
		if err != nil {
			t.Fatal(err)
		}
		for j := range request.Ranges {
			request.Tokens = append(request.Tokens, fmt.Sprint(i, "-", j))
		}
		owner := lease.Owner{Record: fmt.Sprint(i), Pod: lease.Reference{Namespace: "ns", Name: "pod", UID: fmt.Sprint(i)}}
		leased, err := allocator.Allocate(t.Context(), owner, []ipam.Request{request})
		if err != nil {
			break
		}
		text, _ := json.Marshal(map[string]any{"ips": slices.Concat(leased[0].Addresses, request.Static), "routes": request.Routes, "dns": request.DNS})
		all = append(all, decodeCompared(t, text))
	}
	return all
}

func decodeCompared(t *testing.T, text []byte) (result comparedResult) {
	t.Helper()
	if err := json.Unmarshal(text, &result); err != nil {
		t.Fatalf("%v in %s", err, text)
	}
	return result
}

// whereaboutsResults runs ADD until the first error, and applies the documented differences for gateway.
func (r *takeoverRig) whereaboutsResults(binary, pod string, k whereaboutsKeys) (all []comparedResult) {
	r.t.Helper()
	if k.Gateway != "" {
		k.Exclude = append(slices.Clone(k.Exclude), k.Gateway)
	}
	for i := range comparedADDs {
		cmd := exec.CommandContext(r.t.Context(), binary)
		cmd.Stdin = strings.NewReader(k.String())
		cmd.Env = []string{
			"CNI_COMMAND=ADD", "CNI_CONTAINERID=" + pod, fmt.Sprint("CNI_IFNAME=net", i), "CNI_NETNS=/unused", "CNI_PATH=/unused",
			"CNI_ARGS=K8S_POD_NAMESPACE=" + r.ns + ";K8S_POD_NAME=" + pod,
		}
		out, err := cmd.Output()
		if err != nil {
			r.t.Logf("%s ends after %d: %.120s", pod, i, strings.Join(strings.Fields(string(out)), " "))
			break
		}
		result := decodeCompared(r.t, out)
		for j, ip := range result.IPs {
			if strings.Contains(ip.Address, ":") != strings.Contains(ip.Gateway, ":") {
				result.IPs[j].Gateway = ""
			}
		}
		all = append(all, result)
	}
	return all
}

// flatFile writes a whereabouts.conf that points to the test's namespace.
func (r *takeoverRig) flatFile() string {
	r.t.Helper()
	config, err := clientcmd.LoadFromFile(r.cp.Kubeconfig)
	if err != nil {
		r.t.Fatal(err)
	}
	config.Contexts[config.CurrentContext].Namespace = r.ns
	path := filepath.Join(r.t.TempDir(), "whereabouts.conf")
	if err := clientcmd.WriteToFile(*config, path+".kubeconfig"); err != nil {
		r.t.Fatal(err)
	}
	content := fmt.Appendf(nil, `{"kubernetes":{"kubeconfig":%q},"leader_lease_duration":60000,"leader_renew_deadline":30000}`, path+".kubeconfig")
	if err := os.WriteFile(path, content, 0o600); err != nil {
		r.t.Fatal(err)
	}
	return path
}

// stored returns the names and specs of whereabouts' objects, without empty pools.
func (r *takeoverRig) stored() []string {
	out := r.kubectl("", "get", "ippools,overlappingrangeipreservations", `--output=jsonpath={range .items[*]}{.metadata.name} {.spec}{"\n"}{end}`)
	return slices.DeleteFunc(strings.Split(out, "\n"), func(line string) bool { return !strings.Contains(line, "podref") })
}

// Generated configurations give the same results as the real whereabouts until their ranges are full.
// An import and an export then rebuild its objects from nothing.
func TestWhereaboutsComparison(t *testing.T) {
	if os.Getenv("WEFT_E2E_FULL") == "" {
		t.Skip("builds whereabouts; run make e2e-full")
	}
	builder := build.Builder{Root: lab.Cluster(t).Root(), Progress: os.Stderr}
	binaries, err := builder.Multus(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	source, err := builder.MultusSource(t.Context(), "github.com/k8snetworkplumbingwg/whereabouts")
	if err != nil {
		t.Fatal(err)
	}
	kinds := []string{"ippools", "overlappingrangeipreservations"}
	var crds, manifest strings.Builder
	for _, kind := range kinds {
		content, err := os.ReadFile(filepath.Join(source, "doc/crds/whereabouts.cni.cncf.io_"+kind+".yaml"))
		if err != nil {
			t.Fatal(err)
		}
		fmt.Fprintf(&crds, "---\n%s\n", content)
	}
	r := newTakeoverRig(t, crds.String())
	flatFile := r.flatFile()
	compare := func(name string, k whereaboutsKeys) {
		k.Path = flatFile
		got := weftResults(t, k)
		if diff := cmp.Diff(r.whereaboutsResults(binaries.Path("cmd"), name, k), got); diff != "" {
			t.Errorf("%s (-whereabouts +Weft):\n%s", k, diff)
		}
		if len(got) > 0 {
			manifest.WriteString(r.pod(name) + takeoverNAD(name, k.String()))
		}
	}
	compare("upper-half", whereaboutsKeys{Range: "fd73:1:1:1::/64", Start: "fd73:1:1:1:7fff:ffff:ffff:fffd", Exclude: []string{"fd73:1:1:1:8000::/65"}})
	compare("final-colon", whereaboutsKeys{Range: "fd73:2:1:1:1::-fd73:2:1:1:1::1/64"})
	for id := range 60 {
		compare(fmt.Sprint("generated-", id), generateWhereaboutsKeys(id))
	}
	r.kubectl(manifest.String(), "create", "-f", "-")

	// A configuration that never worked has no pod, but whereabouts may have served its first range.
	before := slices.DeleteFunc(r.stored(), func(line string) bool {
		_, pod, _ := strings.Cut(line, r.ns+"/")
		pod, _, _ = strings.Cut(pod, `"`)
		return !strings.Contains(manifest.String(), r.pod(pod))
	})
	if err := r.try(ipamcmd.Import, -1, ipamcmd.Options{DropOrphans: true}); err != nil {
		t.Fatal(err)
	}
	for _, kind := range kinds {
		r.kubectl("", "delete", "--raw=/apis/whereabouts.cni.cncf.io/v1alpha1/namespaces/"+r.ns+"/"+kind)
	}
	r.run(ipamcmd.Export)
	if diff := cmp.Diff(before, r.stored()); diff != "" || len(before) < 100 {
		t.Errorf("%d objects (-whereabouts +exported):\n%s", len(before), diff)
	}

	// whereabouts forgets offsets this large, so it can serve one interface per pod and no export.
	half := whereaboutsKeys{Path: flatFile, Range: "fd73:3::/64", Exclude: []string{"fd73:3::/65"}}
	want, got := r.whereaboutsResults(binaries.Path("cmd"), "lower-half", half), weftResults(t, half)
	if len(want) == 0 || len(got) != comparedADDs || !cmp.Equal(want[0], got[0]) {
		t.Errorf("%s: whereabouts gives %v, Weft %v", half, want, got)
	}
}
