# Copyright The Weft Authors.
# SPDX-License-Identifier: Apache-2.0

# A rule file of Prometheus, and the spec of a PrometheusRule. docs/reference/metrics.md says what the numbers are;
# each alert links to what to do in docs/operations/troubleshooting.md.
groups:
  - name: weft-agent
    rules:
      - alert: WeftNotReady
        expr: weft_ready == 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: Pods with networks cannot start on {{ $labels.instance }}, or will not soon.
          description: /readyz and "weft get node" name the reason.
          runbook_url: https://github.com/weftnet/weft/blob/main/docs/operations/troubleshooting.md#the-agent-is-not-ready
      - alert: WeftConfigurationNotPublished
        expr: weft_conf_published == 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: Pods get the pod network alone on {{ $labels.instance }}.
          description: Weft's CNI configuration is not in place.
          runbook_url: https://github.com/weftnet/weft/blob/main/docs/operations/troubleshooting.md#the-agent-is-not-ready
      - alert: WeftConfigurationFought
        expr: increase(weft_conf_restored_total[30m]) > 3
        labels: {severity: warning}
        annotations:
          summary: Another program writes into the CNI directory of {{ $labels.instance }}.
          description: Weft's configuration was put back {{ $value | humanize }} times within half an hour.
          runbook_url: https://github.com/weftnet/weft/blob/main/docs/operations/troubleshooting.md#pods-get-the-pod-network-alone
      - alert: WeftStatusLate
        expr: weft_reconcile_lag_seconds > 60
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: network-status of a pod on {{ $labels.instance }} has been missing or old for {{ $value | humanizeDuration }}.
          description: The agent's log names the pod and what the API server answered.
          runbook_url: https://github.com/weftnet/weft/blob/main/docs/operations/troubleshooting.md#network-status-is-missing-or-old
      - alert: WeftStatusForbidden
        expr: increase(weft_status_writes_total{outcome="forbidden"}[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: The agent of {{ $labels.instance }} may not write network-status.
          description: The right or the admission policy is missing or is another version's.
          runbook_url: https://github.com/weftnet/weft/blob/main/docs/operations/troubleshooting.md#network-status-is-missing-or-old
      - alert: WeftRecordsUnreadable
        expr: weft_records{state="corrupt"} > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: '{{ $value }} records on {{ $labels.instance }} cannot be read.'
          description: '"weft doctor" on the node names them.'
          runbook_url: https://github.com/weftnet/weft/blob/main/docs/operations/troubleshooting.md#a-record-cannot-be-read
      - alert: WeftOrphansStay
        expr: sum by (instance) (increase(weft_orphans_total{outcome=~"failed|unsure"}[1h])) > 0
        for: 2h
        labels: {severity: warning}
        annotations:
          summary: What pods that are gone had on {{ $labels.instance }} is not given back.
          description: The agent's log has the plugin's answer.
          runbook_url: https://github.com/weftnet/weft/blob/main/docs/operations/troubleshooting.md#something-is-left-behind
      - alert: WeftApiServerSilent
        expr: weft_cache_age_seconds > 300
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The agent of {{ $labels.instance }} has not heard of the API server for {{ $value | humanizeDuration }}.
          description: Pods start from what the agent knows; new networks are not known there.
          runbook_url: https://github.com/weftnet/weft/blob/main/docs/operations/troubleshooting.md#the-agent-is-not-ready
      - alert: WeftPodsFail
        expr: sum by (instance) (rate(weft_planner_requests_total{verb="plan",code="7"}[10m])) > 0
        for: 15m
        labels: {severity: info}
        annotations:
          summary: A pod on {{ $labels.instance }} asks for networks that it cannot get.
          description: Someone has to change something; an event on the pod says what.
          runbook_url: https://github.com/weftnet/weft/blob/main/docs/operations/troubleshooting.md#a-pod-stays-in-containercreating
      - alert: WeftLanesFull
        expr: >-
          1 - sum by (instance) (rate(weft_lane_wait_seconds_bucket{le="0.5"}[10m]))
          / sum by (instance) (rate(weft_lane_wait_seconds_count[10m])) > 0.2
        for: 10m
        labels: {severity: info}
        annotations:
          summary: A fifth of the calls on {{ $labels.instance }} wait longer than half a second for a lane.
          description: delegateLimit is too low, or a plugin hangs.
          runbook_url: https://github.com/weftnet/weft/blob/main/docs/operations/troubleshooting.md#pods-start-slowly
  - name: weft-network-driver
    rules:
      - alert: WeftPodWithoutDevice
        expr: increase(weft_driver_pods_without_device_total[10m]) > 0
        labels: {severity: critical}
        annotations:
          summary: A pod on {{ $labels.instance }} runs without a device that it claimed.
          description: The event on the pod says why. Delete the pod.
          runbook_url: https://github.com/weftnet/weft/blob/main/docs/operations/troubleshooting.md#a-pod-with-a-claim-does-not-start
      - alert: WeftDriverNotRegistered
        expr: weft_driver_registered == 0 and on (instance) sum by (instance) (weft_driver_devices) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The kubelet of {{ $labels.instance }} does not know the network driver, which has devices.
          description: Pods with claims do not start there.
          runbook_url: https://github.com/weftnet/weft/blob/main/docs/operations/troubleshooting.md#a-pod-with-a-claim-does-not-start
      - alert: WeftDriverWithoutRuntime
        expr: weft_driver_runtime_connected == 0
        for: 10m
        labels: {severity: info}
        annotations:
          summary: The container runtime of {{ $labels.instance }} has no NRI connection with the network driver.
          description: Pods get their devices from weft-cni alone.
          runbook_url: https://github.com/weftnet/weft/blob/main/docs/operations/troubleshooting.md#a-pod-with-a-claim-does-not-start
  - name: weft-operator
    rules:
      - alert: WeftOperatorWithoutLeader
        expr: sum(weft_operator_leader) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: No replica of weft-operator leads.
          description: Changed cluster configurations do not reach the nodes.
          runbook_url: https://github.com/weftnet/weft/blob/main/docs/operations/troubleshooting.md#a-cluster-configuration-does-not-reach-its-nodes
      - alert: WeftConfigurationConflict
        expr: max by (state) (weft_operator_configs{state=~"conflicting|wrong"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: '{{ $value }} cluster configurations are {{ $labels.state }}.'
          description: '"kubectl get ndcc" shows which, and their conditions say why.'
          runbook_url: https://github.com/weftnet/weft/blob/main/docs/operations/troubleshooting.md#a-cluster-configuration-does-not-reach-its-nodes
      - alert: WeftOperatorCertificate
        expr: 0 < max(weft_operator_certificate_expiry_seconds) < time() + 7 * 86400
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: The webhook's certificate ends within a week, and was not replaced.
          description: The leader's log says why. Delete the Secret weft-operator-certificate to have a new one made.
          runbook_url: https://github.com/weftnet/weft/blob/main/docs/operations/troubleshooting.md#a-cluster-configuration-does-not-reach-its-nodes
