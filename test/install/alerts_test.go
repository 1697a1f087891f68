// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package install

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"sigs.k8s.io/yaml"
)

// scenario lists series as "SELECTOR VALUES", with one value per minute in promtool's notation: "1+2x3" is
// 1 3 5 7, "_x3" is three missing samples, and "stale" ends a series.
type scenario []string

// alertCase holds scenarios in which an alert fires at minute by, and in which it has never fired until
// then.
type alertCase struct {
	by             int
	firing, silent []scenario
}

const (
	agentUp    = `up{job="weft",instance="n1",pod="weft-agent-x"} `
	operatorUp = `up{job="weft",instance="o1",pod="weft-operator-x"} `
	// Values of a counter.
	rising = " 1+1x200" // since before the first scrape
	once   = " 0 0 1x200"
)

func simple(by int, series, firing, silent string) alertCase {
	return alertCase{by, []scenario{{series + " " + firing}}, []scenario{{series + " " + silent}}}
}

// countedOnce is for a fault that is not counted again within the alert's window.
func countedOnce(by int, counter string) alertCase {
	const newProcess, oldProcess = "process_start_time_seconds 0x200", "process_start_time_seconds -86400x200"
	return alertCase{
		by:     by,
		firing: []scenario{{counter + once}, {counter + " 1x200", newProcess}},
		silent: []scenario{{counter + " 0x200", newProcess}, {counter + " 3x200", oldProcess}, {counter + " 3x200"}},
	}
}

func agentAlerts() map[string]alertCase {
	const built, plans = `weft_build_info{job="weft",instance="n1"} `, `weft_planner_requests_total{verb="plan",code=`

	return map[string]alertCase{
		"WeftAgentDown": {9, []scenario{
			// Never started, in a crash loop, and dead without a pod label.
			{agentUp + "0x9"},
			{agentUp + "1 0 0 0 1 0 0 0 1 0"},
			{`up{job="weft",instance="n1"} 1 1 0x9`, built + "1 1 stale"},
		}, []scenario{
			{agentUp + "1 1 0 0 1x9"}, // a restart
			{agentUp + "1 0 stale"},   // the node was removed
			{agentUp + "1x9", built + "1x9", `up{job="node-exporter",instance="n1"} 0x9`, operatorUp + "0x9"},
		}},
		"WeftAgentsAbsent":              simple(13, built, "1 1 stale", "1 1 stale _x3 1x20"),
		"WeftNotReady":                  simple(6, "weft_ready", "0x6", "0 0 1x6"),
		"WeftConfigurationNotPublished": simple(6, "weft_conf_published", "0x6", "0 0 1x6"),
		"WeftConfigurationFought":       simple(10, "weft_conf_restored_total", rising, once),
		"WeftPodsUnattached":            simple(3, "weft_unattached_pods", "1x3", "1 1 0x3"),
		"WeftInterfacesLost":            simple(3, "weft_lost_interfaces", "2x3", "2 2 0x3"),
		"WeftPolicyNotEnforced":         simple(3, "weft_policy_unenforced_pods", "2x3", "2 2 0x3"),
		"WeftStatusLate":                simple(8, "weft_reconcile_lag_seconds", "0+60x8", "0 60 120 0x8"),
		"WeftStatusForbidden": {
			5,
			[]scenario{{`weft_status_writes_total{outcome="forbidden"}` + once}, {`weft_status_writes_total{outcome="forbidden"}` + rising}},
			[]scenario{{`weft_status_writes_total{outcome="written"}` + rising}},
		},
		"WeftRecordsUnreadable": simple(11, `weft_records{state="corrupt"}`, "1x11", "1 0x11"),
		"WeftOrphansStay":       simple(125, `weft_orphans_total{outcome="failed"}`, rising, once),
		"WeftApiServerSilent":   simple(12, "weft_cache_age_seconds", "0+60x12", "55x12"),
		"WeftPodsFail":          simple(17, plans+`"7"}`, rising, once),
		"WeftAttachFails": {12, []scenario{
			{"weft_attach_failures_total" + rising},
			{`weft_cni_failures_total{verb="ADD",plugin=""} 0 1 1 2 2 3 3 4 4 5 5 6 6`}, // each call times out
			{plans + `"11"}` + rising},
		}, []scenario{
			{"weft_attach_failures_total" + once, plans + `"0"}` + rising, plans + `"7"}` + rising, `weft_cni_failures_total{verb="DEL",plugin=""}` + rising},
		}},
		"WeftLanesFull": {
			12,
			[]scenario{{`weft_lane_wait_seconds_bucket{le="0.5"} 0+5x12`, "weft_lane_wait_seconds_count 0+10x12"}},
			[]scenario{{`weft_lane_wait_seconds_bucket{le="0.5"} 0+9x12`, "weft_lane_wait_seconds_count 0+10x12"}},
		},
	}
}

func featureAlerts() map[string]alertCase {
	const allocations, size = `weft_ipam_allocation_duration_seconds_count{outcome=`, "weft_operator_ipam_pool_size 100x11"
	return map[string]alertCase{
		"WeftPodWithoutDevice": countedOnce(5, "weft_driver_pods_without_device_total"),
		"WeftPrepareFails":     simple(12, `weft_driver_call_duration_seconds_count{call="prepare",outcome="failed"}`, rising, once),
		"WeftDriverNotRegistered": {
			11,
			[]scenario{{"weft_driver_registered 0x11", "weft_driver_devices 2x11"}},
			[]scenario{{"weft_driver_registered 0x11"}, {"weft_driver_registered 1x11", "weft_driver_devices 2x11"}},
		},
		"WeftDriverWithoutRuntime": simple(11, "weft_driver_runtime_connected", "0x11", "0 1x11"),
		"WeftAddressPoolNearlyFull": {
			11,
			[]scenario{{"weft_operator_ipam_pool_used 91x11", size}},
			[]scenario{{"weft_operator_ipam_pool_used 90x11", size}},
		},
		"WeftAllocationFails": {
			8,
			[]scenario{{allocations + `"full"}` + rising}, {allocations + `"failed"}` + rising}},
			[]scenario{{allocations + `"failed"}` + once, allocations + `"done"}` + rising}},
		},
		"WeftAddressConflict":    countedOnce(60, "weft_ipam_conflicts_total"),
		"WeftAddressNotReleased": simple(31, "weft_ipam_leases_waiting", "1x31", "1x5 0x31"),
		"WeftVMIUnreadable":      simple(6, "weft_vmi_unreadable", "1x6", "1 0x6"),
		"WeftVMIStatusDiffers":   simple(11, "weft_vmi_differs", "1x11", "1 0x11"),
	}
}

func operatorAlerts() map[string]alertCase {
	const first, second = `weft_operator_leader{instance="o1"} `, `weft_operator_leader{instance="o2"} `
	return map[string]alertCase{
		"WeftOperatorAbsent": {8, []scenario{{first + "1 1 stale"}, {operatorUp + "0x8"}}, []scenario{
			{agentUp + "1x8"}, // not installed
			{first + "1 1 stale", operatorUp + "1 1 0x8", second + "0 0 1x8"},
		}},
		"WeftOperatorWithoutLeader": {6, []scenario{{first + "0x6", second + "0x6"}}, []scenario{{first + "0x6", second + "1x6"}}},
		"WeftConfigurationConflict": {
			16,
			[]scenario{{`weft_operator_configs{state="wrong"} 1x16`}},
			[]scenario{{`weft_operator_configs{state="governed"} 1x16`, `weft_operator_configs{state="wrong"} 0x16`}},
		},
		// promtool's clock starts at 0.
		"WeftOperatorCertificate": {
			61,
			[]scenario{{"weft_operator_certificate_expiry_seconds 86400x61"}},
			[]scenario{{"weft_operator_certificate_expiry_seconds 2592000x61"}, {"weft_operator_certificate_expiry_seconds 0x61"}},
		},
	}
}

func TestEveryAlertFiresAndStaysSilent(t *testing.T) {
	var file struct {
		Groups []struct{ Rules []struct{ Alert string } }
	}
	if err := yaml.Unmarshal([]byte(text(t, deploy+"/monitoring/alerts.yaml")), &file); err != nil {
		t.Fatal(err)
	}

	untested := map[string]bool{}
	for _, group := range file.Groups {
		for _, rule := range group.Rules {
			untested[rule.Alert] = true
		}
	}

	var tests []promTest
	for _, cases := range []map[string]alertCase{agentAlerts(), featureAlerts(), operatorAlerts()} {
		for alert, c := range cases {
			if len(c.firing) > 0 && len(c.silent) > 0 {
				delete(untested, alert)
			}
			firing := fmt.Sprintf(`ALERTS{alertname=%q,alertstate="firing"}`, alert)
			for _, s := range c.firing {
				tests = append(tests, expect(s, "count("+firing+")", c.by, 1))
			}
			for _, s := range c.silent {
				tests = append(tests, expect(s, "count(last_over_time("+firing+"[1d])) or vector(0)", c.by, 0))
			}
		}
	}
	for alert := range untested {
		t.Errorf("%s needs a firing and a silent scenario", alert)
	}
	promtool(t, tests)
}

func TestDashboardCountsDeadAgentsAsNotReady(t *testing.T) {
	var board struct {
		Panels []struct {
			Title   string
			Targets []struct{ Expr string }
		}
	}
	if err := json.Unmarshal([]byte(text(t, deploy+"/monitoring/dashboard.json")), &board); err != nil {
		t.Fatal(err)
	}
	var expr string
	for _, p := range board.Panels {
		if p.Title == "Agents that are not ready" {
			expr = strings.ReplaceAll(p.Targets[0].Expr, "$node", ".*")
		}
	}
	const ready, built = `weft_ready{job="weft",instance="n1"} `, `weft_build_info{job="weft",instance="n1"} `
	promtool(t, []promTest{
		expect(scenario{agentUp + "1x3", ready + "1x3", operatorUp + "0x3"}, expr, 3, 0),
		expect(scenario{agentUp + "1x3", ready + "0x3"}, expr, 3, 1),
		expect(scenario{agentUp + "0x3"}, expr, 3, 1),
		expect(scenario{`up{job="weft",instance="n1"} 1 0x3`, ready + "1 stale", built + "1 stale"}, expr, 3, 1),
		expect(scenario{agentUp + "1 stale", ready + "1 stale", built + "1 stale"}, expr, 3, 0), // the node was removed
	})
}

// promTest is a test group of "promtool test rules".
type promTest struct {
	Name     string       `json:"name"`
	Interval string       `json:"interval"`
	Input    []promSeries `json:"input_series"`
	Queries  []promQuery  `json:"promql_expr_test"`
}

type promSeries struct {
	Series string `json:"series"`
	Values string `json:"values"`
}

type promQuery struct {
	Expr string       `json:"expr"`
	At   string       `json:"eval_time"`
	Want []promSample `json:"exp_samples"`
}

type promSample struct {
	Labels string `json:"labels"`
	Value  int    `json:"value"`
}

// expect returns a test that expr has one unlabelled value at the given minute.
func expect(s scenario, expr string, minute, want int) promTest {
	test := promTest{Name: strings.Join(s, "; "), Interval: "1m", Queries: []promQuery{{expr, fmt.Sprint(minute, "m"), []promSample{{"{}", want}}}}}
	for _, line := range s {
		series, values, _ := strings.Cut(line, " ")
		test.Input = append(test.Input, promSeries{series, strings.TrimSpace(values)})
	}
	return test
}

// promtool evaluates the shipped rules with Prometheus' rule engine.
func promtool(t *testing.T, tests []promTest) {
	t.Helper()
	if _, err := exec.LookPath("promtool"); err != nil && os.Getenv("WEFT_CI") == "" {
		t.Skip("promtool is not installed")
	}
	rules, err := filepath.Abs(deploy + "/monitoring/alerts.yaml")
	if err != nil {
		t.Fatal(err)
	}
	data, err := yaml.Marshal(object{"rule_files": []string{rules}, "evaluation_interval": "1m", "tests": tests})
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(t.TempDir(), "tests.yaml")
	if err := os.WriteFile(file, data, 0o600); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.CommandContext(t.Context(), "promtool", "test", "rules", file).CombinedOutput(); err != nil {
		t.Errorf("promtool: %v\n%s", err, out)
	}
}
