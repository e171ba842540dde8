#!/usr/bin/env bash
# Replaces the outdated pods of the StatefulSet NAME, one at a time and only while that is safe.
# The file /tmp/done exists while every pod is current and ready. See docs/deployment.md#upgrades.
#
# This runs in the image of any release, so it uses no tools but curl and Debian's essential ones.
# The kubelet expands references to the container's variables in this text, and halves doubled dollar signs.
set -uo pipefail
export LC_ALL=C
trap exit TERM

account=/var/run/secrets/kubernetes.io/serviceaccount
declare -A object

# url SCHEME ADDRESS PORT
url() {
  if [[ $2 == *:* ]]; then echo "$1://[$2]:$3"; else echo "$1://$2:$3"; fi
}

# request URL [OPTION...] leaves the reply, or the error, in `reply`.
request() {
  reply=$(curl --silent --show-error --fail-with-body --globoff --noproxy '*' --max-time 15 "$@" 2>&1)
}

# api PATH [OPTION...]. The token is read each time, because it rotates.
api() {
  request "$(url https "$KUBERNETES_SERVICE_HOST" "$KUBERNETES_SERVICE_PORT")$1" "${@:2}" \
    --cacert "$account/ca.crt" --header @- <<<"Authorization: Bearer $(<"$account/token")"
}

# Turns JSON into lines of a dotted path, a tab and a value.
flatten() {
  grep -oE '"([^"\\]|\\.)*"|[][{},]|[[:alnum:].+-]+' | awk '
    /^[[{]$/ { depth++; is_list[depth] = has_key[depth] = ($0 == "["); key[depth] = 0; next }
    /^[]}]$/ { depth--; next }
    /^,$/ { if (is_list[depth]) key[depth]++; else has_key[depth] = 0; next }
    { gsub(/^"|"$/, "") }
    !has_key[depth] { key[depth] = $0; has_key[depth] = 1; next }
    { path = key[1]; for (i = 2; i <= depth; i++) path = path "." key[i]; print path "\t" $0 }'
}

# load PATH reads a Kubernetes object into `object`.
load() {
  local path value
  object=()
  api "$1" || return
  while IFS=$'\t' read -r path value; do object[$path]=$value; done < <(flatten <<<"$reply")
}

# element LIST KEY VALUE FIELD prints a field of the list's element whose KEY is VALUE.
element() {
  local index
  for ((index = 0; ; index++)); do
    case ${object[$1.$index.$2]:-} in
      "") return ;;
      "$3") echo "${object[$1.$index.$4]:-}"; return ;;
    esac
  done
}

# Whether the loaded pod has been ready for SECONDS.
is_available() {
  [[ -z ${object[metadata.deletionTimestamp]:-} && $(element status.conditions type Ready status) == True ]] &&
    (($1 == 0 || EPOCHSECONDS - $(date -d "$(element status.conditions type Ready lastTransitionTime)" +%s) >= $1))
}

# probe PATH asks the loaded pod. As the kubelet does, it verifies no certificate.
probe() {
  local scheme=http
  [[ -z $(element spec.volumes name security-tls name) ]] || scheme=https
  request "$(url "$scheme" "${object[status.podIP]:-}" 9292)$1" --insecure
}

# remove delete|evict. Fails if the pod has changed since it was loaded. The disruption budget
# applies to evictions, so that an update and a node drain cannot each take a pod.
remove() {
  local pod=${object[metadata.name]} json=(--header "Content-Type: application/json" --data) options
  printf -v options '{"preconditions": {"uid": "%s", "resourceVersion": "%s"}}' \
    "${object[metadata.uid]}" "${object[metadata.resourceVersion]}"
  if [[ $1 == delete ]]; then
    api "$pods/$pod" --request DELETE "${json[@]}" "$options"
  else
    api "$pods/$pod/eviction" "${json[@]}" \
      '{"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": "'"$pod"'"}, "deleteOptions": '"$options}"
  fi || { echo "cannot $1 $pod: $reply"; return; }
  echo "replacing $pod"
}

# Removes at most one pod, and prints what it did or waits for.
step() {
  load "/apis/apps/v1/namespaces/$NAMESPACE/statefulsets/$NAME" || { echo "cannot read $NAME: $reply"; return; }
  # Helm changes this Deployment before the StatefulSet, and the previous updater outlives both changes.
  if [[ ${object[metadata.annotations.checksum/release]:-} != "$RELEASE" || ${object[spec.updateStrategy.type]} != OnDelete ||
    ${object[status.observedGeneration]:-} != "${object[metadata.generation]}" ]]; then
    echo "waiting for the StatefulSet of this release"
    return
  fi
  local replicas=${object[spec.replicas]} revision=${object[status.updateRevision]} pause=${object[spec.minReadySeconds]:-0}
  if ((${object[status.replicas]:-0} > replicas)); then
    echo "waiting for the scale-down"
    return
  elif ((${object[status.updatedReplicas]:-0} == replicas && ${object[status.readyReplicas]:-0} == replicas)); then
    echo "$finished"
    return
  fi

  local ordinal pod down=() outdated=()
  for ((ordinal = replicas - 1; ordinal >= 0; ordinal--)); do
    pod=$NAME-$ordinal
    load "$pods/$pod" || { down+=("$pod"); continue; }
    is_available "$pause" || down+=("$pod")
    [[ ${object[metadata.labels.controller-revision-hash]:-} != "$revision" ]] || continue
    [[ -z ${object[metadata.deletionTimestamp]:-} ]] || continue
    # Replacing a pod without a process stops nothing, and lets a corrected upgrade repair a broken one.
    if [[ -z $(element status.containerStatuses name kontiki state.running.startedAt) ]]; then
      remove delete
      return
    fi
    outdated+=("$pod")
  done

  # A pod that is down is the only one that may go.
  pod=${down[0]:-${outdated[0]:-}}
  if ((${#down[@]} > 1)) || [[ -z $pod || " ${outdated[*]} " != *" $pod "* ]]; then
    echo "waiting for ${down[*]:-all pods} to be ready"
  elif ! load "$pods/$pod"; then
    echo "cannot read $pod: $reply"
  elif [[ ${object[metadata.labels.controller-revision-hash]:-} == "$revision" ]]; then
    echo "$pod has been replaced"
  elif ! is_available 0 && ! probe /readyz; then
    # It serves nothing, and may be unable to reach the controller that answers /safe-to-stop.
    remove evict
  elif probe /safe-to-stop; then
    remove evict
  else
    echo "waiting until $pod is safe to stop: $reply"
  fi
}

pods=/api/v1/namespaces/$NAMESPACE/pods
finished="all pods are current and ready"
previous=
while true; do
  state=$(step)
  if [[ $state == "$finished" ]]; then : >/tmp/done; else rm -f /tmp/done; fi
  [[ $state == "$previous" ]] || echo "${state//$'\n'/ }"
  previous=$state
  sleep 2 &
  wait $!
done
