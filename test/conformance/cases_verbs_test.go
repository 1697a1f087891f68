// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package conformance_test

import (
	"sync"

	"github.com/weftnet/weft/internal/cni/cnierr"
	. "github.com/weftnet/weft/test/conformance"
)

func verbs() []testCase {
	const conf11 = `"cniVersion":"1.1.0","delegates":[{"cniVersion":"1.1.0","name":"defnet","type":"pa"}]`
	old := map[string]string{"default/old": `{"cniVersion":"0.3.1","type":"pd"}`}
	status := func(variant, conf string, words ...string) testCase {
		return testCase{
			number: "B62", variant: variant, conf: conf11 + "," + conf, noPod: true, only: Manifests,
			steps: []step{{verb: "STATUS", code: cnierr.Unavailable, words: words, calls: []string{}}},
		}
	}

	nothing := status("", `"delegates":null,"clusterNetwork":"nothing"`, "primary network", "nothing")
	nothing.multus = "panics"
	nothing.only = ""
	readiness := status("readiness file absent", `"readinessindicatorfile":"$DIR/ready"`, "readinessindicatorfile", "$DIR/ready")
	readiness.multus = "waits 45 s"

	return []testCase{
		{
			number: "B61", nads: old, networks: new("neta,old"), steps: []step{
				add(ok1, "pb ADD net1", "pd ADD net2"),
				{verb: "CHECK", calls: []string{"pa CHECK eth0"}},
				{do: "strict is set", act: setStrict, verb: "CHECK", calls: []string{"pa CHECK eth0", "pb CHECK net1"}},
			},
			multus: "checks only pa, or nothing",
		},
		{
			number: "B61", variant: "secondary network fails", networks: new("neta"),
			nads: map[string]string{"default/neta": `{"cniVersion":"1.0.0","type":"pb","fail":{"CHECK":{"code":42,"msg":"link was renamed"}}}`},
			steps: []step{
				add(ok1, "pb ADD net1"),
				{verb: "CHECK", calls: []string{"pa CHECK eth0"}},
				{do: "strict is set", act: setStrict, verb: "CHECK", code: 42, words: []string{"link was renamed"}},
			},
			multus: "never checks secondary networks",
		},
		nothing, readiness,
		{
			number: "B67", only: Manifests, noPod: true,
			conf:   `"delegateLimit":8,"delegates":[{"cniVersion":"1.0.0","name":"defnet","type":"pa","sleep":{"ADD":"30ms"}}]`,
			steps:  []step{{do: "100 ADDs at once, of 100 pods", act: hundred, verb: "DEL", env: []string{"CNI_CONTAINERID=c-0"}, calls: []string{"pa DEL eth0"}}},
			multus: "thin: no limit; thick: connectionLimit, which holds up DEL and health as well",
		},
	}
}

// hundred runs 100 concurrent ADDs of a plain pod and checks the delegateLimit of 8.
func hundred(r *Rig) {
	r.T.Helper()
	r.Pod("default", "pod-a", "uid-1", nil, nil)
	outcomes := make([]int, 100)
	var all sync.WaitGroup
	for i := range outcomes {
		cmd := r.Command("ADD", "CNI_CONTAINERID=c-"+itoa(i))
		all.Go(func() {
			if out, err := cmd.CombinedOutput(); err != nil {
				r.T.Errorf("ADD of c-%d: %v: %s", i, err, out)
			}
		})
	}
	all.Wait()
	calls := r.Events()
	if running := atOnce(calls); running > 8 || running < 2 {
		r.T.Errorf("%d delegates ran at once, want at most 8 and more than one", running)
	}
	if len(calls) != 200 {
		r.T.Errorf("%d lines of calls, want 100 starts and ends", len(calls))
	}
	for i := 1; i < len(outcomes); i++ {
		if o := r.Call("DEL", "CNI_CONTAINERID=c-"+itoa(i)); o.Status != 0 {
			r.T.Errorf("DEL of c-%d: %s", i, o.Stdout)
		}
	}
}
