// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package build

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
)

// PreviousRelease is the commit of the newest release. Upgrade tests start from it, and make bench compares with it.
const PreviousRelease = "eb47fd0b6e15ed7baeb086220c00df0939a40f86"

// Release is an earlier version of Weft.
type Release struct {
	Set
	Commit string
	Chart  string // directory of its Helm chart
	Image  string // archive of the image localhost/weft/weft, tagged with the commit
}

// Release builds a commit from the repository's history unless it is already cached.
func (b Builder) Release(ctx context.Context, commit string) (Release, error) {
	dir := filepath.Join(b.Cache(), "release-"+commit)
	r := Release{Dir: filepath.Join(dir, "bin"), Commit: commit, Chart: filepath.Join(dir, "chart"), Image: filepath.Join(dir, "release.tar")}
	unlock, err := b.lock(ctx, "release")
	if err != nil {
		return Release{}, err
	}
	defer unlock()
	if complete(r.Set) {
		return r, nil
	}

	source := filepath.Join(dir, "source")
	if err := os.RemoveAll(dir); err != nil { // an interrupted build
		return Release{}, err
	}
	defer os.RemoveAll(source)
	if err := b.export(ctx, commit, source); err != nil {
		return Release{}, err
	}

	fmt.Fprintf(b.Progress, "lab: building Weft %.7s (once)\n", commit)
	built := Set{Dir: filepath.Join(source, "bin")}
	commands := job{flags: weftFlags()}
	pack := []string{"run", "-mod=readonly", "-buildvcs=false", "-trimpath", "./build/image", "-o", r.Image, "-name", "localhost/weft/weft:" + commit}
	for _, name := range []string{"weft-agent", "weft-cni", "weft", "weft-operator"} {
		commands.targets, pack = append(commands.targets, "./cmd/"+name), append(pack, built.Path(name))
	}
	if err := b.run(ctx, source, built.Dir, commands); err != nil {
		return Release{}, err
	}
	if _, err := b.goCommand(ctx, source, []string{"CGO_ENABLED=0"}, append(pack, "cilium-dbg=weft")...); err != nil {
		return Release{}, err
	}

	if err := os.Rename(filepath.Join(source, "deploy/helm/weft"), r.Chart); err != nil {
		return Release{}, err
	}
	return r, os.Rename(built.Dir, r.Dir)
}

// export writes a commit's files to dir.
func (b Builder) export(ctx context.Context, commit, dir string) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	archive := filepath.Join(dir, "source.tar")
	if out, err := exec.CommandContext(ctx, "git", "-C", b.Root, "archive", "--output="+archive, commit).CombinedOutput(); err != nil {
		return fmt.Errorf("read commit %s from the git history of %s (in a shallow clone, run git fetch --unshallow): %w: %s", commit, b.Root, err, out)
	}
	if out, err := exec.CommandContext(ctx, "tar", "-xf", archive, "-C", dir).CombinedOutput(); err != nil {
		return fmt.Errorf("unpack %s: %w: %s", archive, err, out)
	}
	return nil
}
