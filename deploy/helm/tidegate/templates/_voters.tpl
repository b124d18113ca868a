{{/*
The validated layout of the voters as JSON, by the same rules as `tidegate init`:
- `sets`: the names of the voter sets, ordered by node ID. The first set's first pod bootstraps.
- `localSets`: those of `sets` that this release runs.
- `directory`: the IDs of the directory's voters, which always include each set's first pod.
- `homes`: the IDs of the voters of each home region's account groups.
*/}}
{{- define "tidegate.voters" -}}
{{- $byId := dict }}
{{- $byRegion := dict }}
{{- range $name, $set := include "tidegate.nodeSets" . | fromJson }}
  {{- if eq $set.role "voter" }}
    {{- with get $byRegion $set.region }}
      {{- $both := printf "nodeSets.%s and nodeSets.%s" .name $name }}
      {{- fail (printf "%s both have voters in %s: use one set per region" $both $set.region) }}
    {{- end }}
    {{- $ids := list }}
    {{- range $set.nodes }}{{ $ids = append $ids .id }}{{ end }}
    {{- $voters := dict "name" $name "ids" $ids "deploy" $set.deploy }}
    {{- $_ := set $byRegion $set.region $voters }}
    {{- /* `range` sorts the keys as text. */}}
    {{- $_ := set $byId (printf "%020d" (int $set.firstNodeId)) $voters }}
  {{- end }}
{{- end }}
{{- if not $byId }}{{ fail "at least one of nodeSets must have the role voter" }}{{ end }}

{{- /* Non-empty if a home region has enough voters for Raft groups of its own. */}}
{{- $regional := dict }}
{{- range $region := .Values.bootstrap.homes }}
  {{- $voters := get $byRegion $region }}
  {{- if not $voters }}
    {{- fail (printf "bootstrap.homes lists %s, but no voter set has that region" $region) }}
  {{- end }}
  {{- $count := len $voters.ids }}
  {{- if has $count (list 3 5 7) }}
    {{- $_ := set $regional $voters.name true }}
  {{- else if gt $count 3 }}
    {{- $found := printf "nodeSets.%s.count is %d" $voters.name $count }}
    {{- fail (printf "%s, but a home region's own Raft groups need 3, 5 or 7 voters" $found) }}
  {{- end }}
{{- end }}

{{- $sets := list }}
{{- $localSets := list }}
{{- $directory := list }}
{{- range $byId }}
  {{- $sets = append $sets .name }}
  {{- if .deploy }}{{ $localSets = append $localSets .name }}{{ end }}
  {{- if not $regional }}
    {{- $directory = concat $directory .ids }}
  {{- else if or (hasKey $regional .name) (eq (len .ids) 1) }}
    {{- $directory = append $directory (first .ids) }}
  {{- else }}
    {{- $found := printf "node %s of nodeSets.%s would vote in no Raft group" (last .ids) .name }}
    {{- fail (printf "%s: set count to 1, or to 3, 5 or 7 in a region of bootstrap.homes" $found) }}
  {{- end }}
{{- end }}
{{- $count := len $directory }}
{{- if and $regional (not (has $count (list 3 5 7))) }}
  {{- $rule := "the directory needs voters in 3, 5 or 7 regions" }}
  {{- fail (printf "with these bootstrap.homes, %s, not %d" $rule $count) }}
{{- else if not (has $count (list 1 3 5 7)) }}
  {{- fail (printf "the total count of voters in nodeSets must be 1, 3, 5 or 7, not %d" $count) }}
{{- end }}

{{- $homes := list }}
{{- range $region := .Values.bootstrap.homes }}
  {{- $voters := get $byRegion $region }}
  {{- if hasKey $regional $voters.name }}
    {{- $homes = append $homes $voters.ids }}
  {{- else }}
    {{- $homes = append $homes (prepend $directory (first $voters.ids) | uniq) }}
  {{- end }}
{{- end }}
{{- toJson (dict "sets" $sets "localSets" $localSets "directory" $directory "homes" $homes) }}
{{- end }}

{{/* A label selector for the pods of several node sets. Takes (list $ SET_NAMES). */}}
{{- define "tidegate.setsSelector" -}}
matchLabels:
  {{- include "tidegate.selector" (list (first .) "node") | nindent 2 }}
matchExpressions:
  - {key: tidegate/node-set, operator: In, values: {{ toJson (last .) }}}
{{- end }}
