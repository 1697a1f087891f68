{{- /* "or" has one line for each feature that trusts network-status. */ -}}
{{- if and .Values.admissionPolicy.enabled (or
  (.Values.policy).enabled
  (.Values.services).enabled
) -}}
{{ include "weft.file" (list . "network-status/add/policy.yaml") }}
{{- end }}
