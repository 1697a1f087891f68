// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lab

import (
	"os"
	"path"
	"path/filepath"

	"github.com/weftnet/weft/test/lab/box"
)

// clang compiles Cilium's BPF programs. It is also the name of the Debian package.
const clang = "clang-19"

// compilerClient is the VM's clang. It creates a job directory with the arguments and the headers that the agent
// generated, and waits for compilerServer. Cilium always has the compiler write to stdout.
const compilerClient = `
cd "$(mktemp -d "$jobs/job.XXXXXX")"
for argument; do
	case $argument in
	-I/var/lib/cilium/*) echo "-I../${argument#-I/var/lib/cilium/}" ;;
	/var/lib/cilium/*) echo "../${argument#/var/lib/cilium/}" ;;
	-I*)
		copy=$(mktemp -d "$PWD/headers.XXXXXX")
		(cd "$OLDPWD" && find "${argument#-I}" -maxdepth 1 -name '*.h' -exec cp {} "$copy" ';')
		echo "-I${copy##*/}"
		;;
	*) printf '%s\n' "$argument" ;;
	esac
done >arguments
touch pending
while [ -e pending ]; do sleep 1; done
cat stdout
cat stderr >&2
exit "$(cat status)"
`

// compilerServer runs the compiler $1 for each job in the directory $0.
const compilerServer = `while sleep 1; do
	for job in "$0"/job.*; do
		[ -e "$job/pending" ] || continue
		cd "$job"
		xargs -a arguments -d '\n' "$1" >stdout 2>stderr
		echo $? >status
		rm pending
	done
done`

// startCiliumCompiler lets a VM use the host's compiler until the control plane stops, and returns the file to install
// as the VM's clang. On an emulated CPU, compiling can exceed the five minutes that Cilium's agent allows.
func (cp *ControlPlane) startCiliumCompiler(compiler, source string) (string, error) {
	jobs, err := os.MkdirTemp(cp.workspace.dir, "compiler")
	if err != nil {
		return "", err
	}
	if err := os.Symlink(filepath.Join(source, "bpf"), filepath.Join(jobs, "bpf")); err != nil {
		return "", err
	}
	name := filepath.Base(jobs)
	client := filepath.Join(jobs, "clang")
	if err := os.WriteFile(client, []byte("#!/bin/sh -e\njobs="+path.Join(share, name)+compilerClient), 0o755); err != nil {
		return "", err
	}
	_, err = cp.box.Start(box.Process{
		Name: name,
		Args: []string{"/bin/sh", "-c", compilerServer, jobs, compiler},
		Env:  environment(),
		Log:  cp.workspace.path("log", name+".log"),
	})
	return client, err
}
