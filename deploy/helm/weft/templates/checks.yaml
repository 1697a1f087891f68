{{- /* These features are parts of the operator, and do nothing without it. */ -}}
{{- $features := dict "services.enabled" (.Values.services).enabled "placement.enabled" (.Values.placement).enabled "operator.webhook.pods" .Values.operator.webhook.pods -}}
{{- range $name, $on := $features -}}
  {{- if and $on (not (include "weft.operator" $)) -}}
    {{- fail (printf "%s needs the operator: set operator.enabled=auto, or turn it off too" $name) -}}
  {{- end -}}
{{- end -}}
{{- if and .Values.operator.webhook.pods (not .Values.operator.webhook.enabled) -}}
  {{- fail "operator.webhook.pods needs operator.webhook.enabled" -}}
{{- end -}}

{{- /* Warnings about settings of a feature that is off, as a YAML list. They are not errors, because
"helm upgrade --reuse-values" keeps a feature's settings when it is turned off. */ -}}
{{- define "weft.ignoredValues" -}}
{{- $v := .Values -}}
{{- $ipam := $v.ipam | default dict -}}
{{- $taint := $v.startupTaint | default dict -}}
{{- $delay := ne ($ipam.deletedNodeDelay | default "10m") "10m" -}}
{{- /* Each row: the value, whether it is set, what it needs, and whether that is on. */ -}}
{{- range list
  (list "ipam.order" (eq (toString $ipam.order) "lowest") "ipam.enabled" $ipam.enabled)
  (list "ipam.probe" $ipam.probe "ipam.enabled" $ipam.enabled)
  (list "ipam.deletedNodeDelay" $delay "ipam.enabled and the operator" (and $ipam.enabled (include "weft.operator" .)))
  (list "vmi.observedAddresses" $v.vmi.observedAddresses "vmi.mode" (ne $v.vmi.mode "disabled"))
  (list "startupTaint.key" (not (has ($taint.key | default "") (list "" "startup-taint.cluster-autoscaler.kubernetes.io/weft"))) "startupTaint.enabled" $taint.enabled)
  (list "placement.failurePolicy" (eq (toString ($v.placement).failurePolicy) "Fail") "placement.enabled" ($v.placement).enabled)
  (list "networkDriver.driverName" (ne $v.networkDriver.driverName "networkdriver.cilium.io") "networkDriver.enabled" $v.networkDriver.enabled)
  (list "agent.apiServer.port" (ne (int $v.agent.apiServer.port) 443) "agent.apiServer.host" $v.agent.apiServer.host)
-}}
{{- if and (index . 1) (not (index . 3)) }}
- {{ index . 0 }} has no effect without {{ index . 2 }}.
{{- end -}}
{{- end -}}
{{- end -}}
