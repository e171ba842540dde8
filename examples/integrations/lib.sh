# shellcheck shell=bash
# Shared by the examples: a Kontiki cluster, downloads, background processes, the input, the faults and the checks.
# README.md describes the variables BIN, TOOLS, BASE_PORT and TIMEOUT.
set -euo pipefail
export LC_ALL=C

here=$(cd "$(dirname "$0")" && pwd)
repository=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
example=${here##*/}

say() { echo "$example: $*"; }
fail() { say "FAILED: $*" >&2; exit 1; }

missing=()
for tool in java javac jar mvn curl jq ss; do command -v "$tool" >/dev/null || missing+=("$tool"); done
[ -n "${BIN:-}" ] || command -v cargo >/dev/null || missing+=(cargo)
[ ${#missing[@]} = 0 ] || fail "missing tools: ${missing[*]}; see $repository/examples/integrations/README.md"

target=$(cd "$repository" && realpath -m "${CARGO_TARGET_DIR:-target}")
maven_repository=$(realpath -m "${TOOLS:-$target/ecosystem}")/maven
if [ -z "${BIN:-}" ]; then
  (cd "$repository" && cargo build --release --locked)
  BIN=$target/release/kontiki
fi
[[ -f $BIN && -x $BIN ]] || fail "BIN=$BIN is not an executable file"
BIN=$(realpath "$BIN")

port=${BASE_PORT:-21800} timeout=${TIMEOUT:-300}
[[ $port =~ ^[1-9][0-9]{3,4}$ && $port -le 65000 ]] || fail "BASE_PORT=$port is not a port from 1000 to 65000"
[[ $timeout =~ ^[1-9][0-9]*$ ]] || fail "TIMEOUT=$timeout is not a number of seconds"
[ -z "$(ss -Hltn "sport >= $port and sport <= $((port + 203))")" ] ||
  fail "a port from $port to $((port + 203)) is in use; set BASE_PORT"
export KONTIKI_BOOTSTRAP=127.0.0.1:$((port + 1)),127.0.0.1:$((port + 2)),127.0.0.1:$((port + 3))
unset KONTIKI_COMMAND_CONFIG
# For the system under test.
port_a=$((port + 11)) port_b=$((port + 12)) port_c=$((port + 13))

work=$(mktemp -d -t "kontiki-$example.XXXXXX")
cd "$work"
mkdir classes tmp
touch input

# Small JVMs that resolve no name but this machine's, and that one to loopback. Maven keeps the user's options.
maven_java_options=${JDK_JAVA_OPTIONS:-}
echo "127.0.0.1 localhost $HOSTNAME" >hosts
export JDK_JAVA_OPTIONS="-Xmx768m -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -XX:-UsePerfData -Djava.io.tmpdir=$work/tmp
  -Djava.net.preferIPv4Stack=true -Djdk.net.hosts.file=$work/hosts"

# ---- Processes ----

declare -A pids=()

# start NAME COMMAND...: runs COMMAND in the background, with its output in NAME.log.
start() {
  "${@:2}" >>"$1.log" 2>&1 &
  pids[$1]=$!
}

# stop NAME [SIGNAL]
stop() {
  local pid=${pids[$1]} deadline=$((SECONDS + timeout))
  kill "-${2:-TERM}" "$pid" || fail "$1 has exited; see $1.log"
  while kill -0 "$pid"; do
    ((SECONDS < deadline)) || { kill -KILL "$pid"; break; }
    sleep 0.1
  done 2>/dev/null
  wait "$pid" 2>/dev/null || true
  unset "pids[$1]"
  ((SECONDS < deadline)) || fail "$1 did not stop within $timeout s"
}

clean_up() {
  local status=$? name
  for name in "${!pids[@]}"; do
    # `kontiki dev` ends its nodes.
    if [ "$name" = kontiki ]; then kill "${pids[$name]}"; else kill -KILL "${pids[$name]}"; fi || true
  done 2>/dev/null
  wait 2>/dev/null
  if [ "$status" = 0 ]; then
    rm -rf "$work"
    say "passed in $SECONDS s"
  else
    say "logs and data are in $work" >&2
  fi
}
trap clean_up EXIT
trap 'exit 130' INT TERM HUP

# await DESCRIPTION COMMAND...: until COMMAND succeeds. Fails after TIMEOUT, or when a background process exits.
await() {
  local deadline=$((SECONDS + timeout)) name
  until "${@:2}" >await.log 2>&1; do
    for name in "${!pids[@]}"; do
      kill -0 "${pids[$name]}" 2>/dev/null || { tail -n 20 "$name.log" >&2; fail "$name has exited"; }
    done
    ((SECONDS < deadline)) || { tail -n 20 await.log >&2; fail "waited $timeout s for $1"; }
    sleep 1
  done
}

# quietly COMMAND...: shows the output only if COMMAND fails.
quietly() { "$@" >>commands.log 2>&1 || { tail -n 20 commands.log >&2; fail "$*"; }; }

listens() { [ -n "$(ss -Hltn "sport = $1")" ]; }

expect_loopback_only() {
  local name open
  for name in "${!pids[@]}"; do
    open=$(ss -Hltnp | awk -v pid="pid=${pids[$name]}," 'index($0, pid) && $4 !~ /^127\./ { print $4 }')
    [ -z "$open" ] || fail "$name listens beyond loopback: $open"
  done
}

# ---- The system under test ----

# jars POM: downloads the dependencies of POM and prints their class path.
jars() {
  JDK_JAVA_OPTIONS=$maven_java_options quietly mvn -q -B -f "$here/$1" -Dmaven.repo.local="$maven_repository" \
    validate org.apache.maven.plugins:maven-dependency-plugin:3.11.0:build-classpath -Dmdep.outputFile="$work/classpath"
  cat classpath
}

# Puts the dependencies of the example's pom.xml on the class path, and compiles its Java files.
build() {
  local sources=("$here"/*.java)
  say "fetching dependencies"
  CLASSPATH=$work/classes:$(jars pom.xml)
  export CLASSPATH
  [ ! -f "${sources[0]}" ] || quietly javac -J-XX:TieredStopAtLevel=1 -proc:none -d classes "${sources[@]}"
}

# configure FILE...: copies each FILE to the working directory, with addresses and paths filled in.
configure() {
  local file
  for file; do
    sed -e "s|@BOOTSTRAP@|$KONTIKI_BOOTSTRAP|g; s|@WORK@|$work|g" \
      -e "s|@PORT_A@|$port_a|g; s|@PORT_B@|$port_b|g; s|@PORT_C@|$port_c|g" "$here/$file" >"${file##*/}"
  done
}

# ---- Kontiki ----

kontiki() { "$BIN" "$@"; }

# start_kontiki [TOPIC...]: three nodes, and each TOPIC with three partitions. As on a server, clients create no topics by accident.
start_kontiki() {
  local topic
  start kontiki "$BIN" dev --data cluster --base-port "$port" --set auto.create.topics.enable=false
  await "Kontiki to start" listens $((port + 3))
  await "a healthy cluster" kontiki cluster status
  for topic; do quietly kontiki topic create "$topic" --partitions 3; done
}

# records TOPIC: prints the committed records.
records() { kontiki consume "$1" --until-end --isolation-level read_committed; }

# has_no_lag GROUP: GROUP has committed the end offsets of three partitions.
has_no_lag() { kontiki group describe "$1" --output json | jq -e '[.offsets[].lag] == [0, 0, 0]'; }

# ---- Input, faults and checks. A READER is a command that prints the output so far, one record per line. ----

generate() {
  local next
  next=$(($(wc -l <input) + 1))
  until [ -e input.end ]; do
    seq -f 'order-%.0f' "$next" $((next + 9)) | tee -a input
    next=$((next + 10))
    sleep 0.1
  done >input.pipe
}
read_pipe() { exec "$@" <input.pipe; }

# start_input COMMAND...: pipes order-1, order-2, ... to COMMAND, about 100 a second, and keeps a copy in `input`.
start_input() {
  rm -f input.end input.pipe
  mkfifo input.pipe
  start producer read_pipe "$@"
  start generator generate
}

stop_input() {
  local name
  touch input.end
  for name in generator producer; do
    wait "${pids[$name]}" || { tail -n 20 "$name.log" >&2; fail "$name failed"; }
    unset "pids[$name]"
  done
}

has_input() { (($(wc -l <input) >= $1)); }

has_output() {
  "$@" | sort -u >output || return
  comm -23 awaited output | awk 'NR == 1 { first = $0 } END { if (NR) { print NR " missing, such as " first; exit 1 } }'
}

# await_output READER...: until the output has every record written so far.
await_output() {
  await "input" has_input 1
  sort input >awaited
  await "the output of '$*'" has_output "$@"
}

# kill_leaders TOPIC READER...: kill -9 of the leader of each partition in turn. Records must flow before each kill, and
# while the node is down.
kill_leaders() {
  local partition leader
  await_output "${@:2}"
  expect_loopback_only
  for partition in 0 1 2; do
    leader=$(kontiki topic describe "$1" --output json | jq -e ".[0].partitions[$partition].leader")
    say "kill -9 of node $leader, the leader of $1-$partition, after $(wc -l <input) records"
    quietly kontiki dev kill "$leader" --data cluster
    await "more input" has_input $(($(wc -l <input) + 100))
    await_output "${@:2}"
    quietly kontiki dev start "$leader" --data cluster
    await "a healthy cluster" kontiki cluster status
  done
}

# expect exactly-once|at-least-once READER...: compares the output with the input. Only at-least-once allows duplicates.
expect() {
  local lost foreign duplicates result
  [ -s input ] || fail "there was no input"
  "${@:2}" 2>>commands.log | sort >output || fail "cannot read the output of '${*:2}'"
  lost=$(comm -23 <(sort input) <(uniq output) | wc -l)
  foreign=$(comm -13 <(sort input) <(uniq output) | wc -l)
  duplicates=$(($(wc -l <output) - $(uniq output | wc -l)))
  result="${*:2}: $(wc -l <input) records, $lost lost, $foreign foreign, $duplicates duplicates"
  [[ $((lost + foreign)) = 0 && ($1 = at-least-once || $duplicates = 0) ]] || fail "not $1: $result"
  say "$1: $result"
}
