#!/bin/bash
# Runs Apache Kafka, to compare Ottla with it.
#   kafka.sh libs                 download the jars once (about 100 files, 150 MB)
#   kafka.sh start DIR PORT [N]   format DIR and start N nodes on 127.0.0.1:PORT, PORT + 2, ... (controllers: one port higher)
#   kafka.sh tool CLASS ARG...    run a tool, such as org.apache.kafka.tools.TopicCommand --list ...
#   kafka.sh stop DIR             stop the nodes in DIR
# Needs Java 25 and Maven. Variables: KAFKA_LIBS (folder for the jars; default: target/peers/kafka), KAFKA_PROFILE (of pom.xml),
# HEAP (default: 512m), JVM (other flags; default: a fast start), EXTRA (more lines for server.properties; {id} is the node), LISTEN and ADVERTISE
# (other addresses for clients and followers), SECURITY (their protocol; default: PLAINTEXT), WRAP (a command around each node; {id} as above).
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
libs=${KAFKA_LIBS:-$here/../../target/peers/kafka}
listen=${LISTEN:-127.0.0.1} security=${SECURITY:-PLAINTEXT}
logging="-Dlog4j2.configurationFile=$here/log4j2.xml"

usage() { sed -n '2,9s/^# *//p' "$0" >&2; exit 2; }

fetch() {
  bash "$here/jars.sh" "$here/pom.xml" "$libs" "${KAFKA_PROFILE:-}"
  [ -e "$libs/classes.jsa" ] && return
  # An archive of the common classes halves the time of a start. This run finds no broker.
  local new=$libs/classes.$$
  tool -XX:ArchiveClassesAtExit="$new" org.apache.kafka.tools.TopicCommand --bootstrap-server 127.0.0.1:1 --list \
    --command-config <(printf 'default.api.timeout.ms=200\nrequest.timeout.ms=200\n') >/dev/null 2>&1 || true
  [ ! -e "$new" ] || mv "$new" "$libs/classes.jsa"
}

tool() { java -Xmx256m -XX:+UseSerialGC -XX:TieredStopAtLevel=1 "$logging" -cp "$libs/*" "$@"; }

start() {
  local dir=$1 first=$2 nodes=${3:-1} voters="" cluster id
  fetch
  mkdir -p "$dir"
  cluster=$(tool kafka.tools.StorageTool random-uuid 2>/dev/null)
  for id in $(seq "$nodes"); do voters+="${voters:+,}$id@127.0.0.1:$((first + 2 * id - 1))"; done
  for id in $(seq "$nodes"); do launch $((first + 2 * id - 2)); done
  for id in $(seq "$nodes"); do await $((first + 2 * id - 2)); done
}

launch() {
  local port=$1 extra=${EXTRA:-} wrap=${WRAP:-}
  cat >"$dir/$id.properties" <<P
process.roles=broker,controller
node.id=$id
listeners=$security://$listen:$port,CONTROLLER://127.0.0.1:$((port + 1))
advertised.listeners=$security://${ADVERTISE:-$listen}:$port
controller.listener.names=CONTROLLER
inter.broker.listener.name=$security
listener.security.protocol.map=CONTROLLER:PLAINTEXT,$security:$security
controller.quorum.voters=$voters
log.dirs=$dir/data-$id
offsets.topic.replication.factor=1
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
share.coordinator.state.topic.replication.factor=1
share.coordinator.state.topic.min.isr=1
group.initial.rebalance.delay.ms=0
group.consumer.assignment.interval.ms=0
${extra//"{id}"/$id}
P
  tool kafka.tools.StorageTool format -t "$cluster" -c "$dir/$id.properties" >"$dir/$id.log" 2>&1
  setsid ${wrap//"{id}"/$id} java -server -Xmx"${HEAP:-512m}" ${JVM:--XX:+UseSerialGC -XX:TieredStopAtLevel=1} -Djava.awt.headless=true "$logging" \
    -cp "$libs/*" kafka.Kafka "$dir/$id.properties" >>"$dir/$id.log" 2>&1 </dev/null &
  echo $! >"$dir/$id.pid"
}

await() {
  local port=$1
  for _ in $(seq 600); do
    # The port opens when the broker is ready.
    if (exec 3<>"/dev/tcp/$listen/$port") 2>/dev/null; then
      echo "ready on $listen:$port"
      return
    fi
    kill -0 "$(cat "$dir/$id.pid")" 2>/dev/null || break
    sleep 0.1
  done
  echo "not ready; see $dir/$id.log" >&2
  exit 1
}

stop() {
  local file pid
  for file in "$1"/*.pid; do
    [ -e "$file" ] || continue
    pid=$(cat "$file")
    rm -f "$file"
    kill -9 "$pid" 2>/dev/null || true
    while kill -0 "$pid" 2>/dev/null; do sleep 0.05; done
  done
}

case ${1:-} in
  libs) fetch ;;
  start) [ $# -ge 3 ] || usage; start "${@:2}" ;;
  tool) shift; fetch; tool "$@" ;;
  stop) [ $# -eq 2 ] || usage; stop "$2" ;;
  *) usage ;;
esac
