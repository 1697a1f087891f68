// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package agent_test

import (
	"fmt"
	"maps"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/weftnet/weft/internal/agent/config"
)

// The agent becomes ready with keys of every section set, and the CNI keys take effect.
func TestKeysOfEverySection(t *testing.T) {
	r := newRig(t)
	r.config["pprof"], r.config["podNetworkInfo"] = true, true
	r.config["log"] = map[string]any{"level": "debug", "format": "json"}
	r.config["networkDriver"] = map[string]any{"enabled": true, "kubeletDir": r.dir, "nriSocket": r.dir + "/nri.sock", "sysfs": r.dir, "cdiDir": r.dir + "/cdi"}
	r.config["ipam"] = map[string]any{"enabled": true, "order": "lowest", "probe": true, "takeOverWhereabouts": true}
	r.config["policy"] = map[string]any{"enabled": false, "sandboxedRuntimeClasses": []string{"kata"}}
	r.config["vmi"] = map[string]any{"mode": "observe", "policy": "pod-authoritative", "podCacheDir": r.dir, "procDir": r.dir, "pollInterval": "1m", "observedAddresses": true}

	cni := r.config["cni"].(map[string]any)
	networks := t.TempDir()
	maps.Copy(cni, map[string]any{
		"enabled": true, "confName": "00-weft.conflist", "primaryConf": r.confDir() + "/10-primary.conflist", "statusTimeout": "30s",
		"devicePluginDir": r.dir, "networkConfDir": networks, "hotPlug": false, "orphanCleanup": false, "criSocket": "", "startupTaint": "example.com/starting",
		"defaultNetworks": []string{"neta"}, "multusNamespace": "default", "systemNamespaces": []string{"infra"},
		"namespaceIsolation": true, "globalNamespaces": "a,b", "readinessindicatorfile": r.dir + "/agent.yaml",
		"retryDeleteOnError": true, "auxiliaryCNIChainName": "vendor", "timeout": "80s", "delegateLimit": 8, "strict": true,
		"concurrentPlugins": []string{"pb"}, "forbiddenRequests": []string{"mac"}, "announceAddresses": false, "detectLostInterfaces": false,
		"keepPrimaryRoutes": false, "clusterRoutes": []string{"10.96.0.0/12"},
		"logFile": r.dir + "/cni.log", "logLevel": "debug", "logToStderr": false, "logOptions": map[string]any{"maxAge": 1},
	})

	r.write(networks+"/file.conf", r.json(r.delegate("pc", "10.3.0.7/24", "cniVersion", "1.0.0", "name", "file")))
	r.server.Apply(`{"apiVersion":"k8s.cni.cncf.io/v1","kind":"NetworkAttachmentDefinition","metadata":{"name":"file"}}`)
	r.server.Apply(r.pod("web", "file") + "\n---\n" + r.pod("plain", ""))

	r.startReady()
	for _, key := range config.ConfKeys() {
		if _, set := cni[key]; !set {
			continue
		}
		if want := fmt.Sprintf("%q: %s", key, r.json(cni[key])); !strings.Contains(r.read(r.published()), want) {
			t.Errorf("the conflist lacks %s", want)
		}
	}

	r.add("plain", "")
	r.add("web", "file")
	want := []string{"primary eth0 10.1.0.5", "default/neta net1 10.2.0.7", "default/file net2 10.3.0.7"}
	if d := cmp.Diff(want[:2], r.status("plain")) + cmp.Diff(want, r.status("web")); d != "" {
		t.Error(d)
	}
}
