#!/bin/bash
# Kafka's scripts, from its jars. `kafka.sh install DIR` links their names to this file.
set -euo pipefail
peers=$(dirname "$(realpath "$0")")/../peers
libs=${KAFKA_LIBS:-$peers/../../target/peers/recorded}
tools=org.apache.kafka.tools
declare -A classes=(
  [acls]=$tools.AclCommand
  [broker-api-versions]=$tools.BrokerApiVersionsCommand
  [cluster]=$tools.ClusterTool
  [configs]=kafka.admin.ConfigCommand
  [console-consumer]=$tools.consumer.ConsoleConsumer
  [console-producer]=$tools.ConsoleProducer
  [consumer-groups]=$tools.consumer.group.ConsumerGroupCommand
  [consumer-perf-test]=$tools.ConsumerPerformance
  [delete-records]=$tools.DeleteRecordsCommand
  [dump-log]=$tools.DumpLogSegments
  [features]=$tools.FeatureCommand
  [get-offsets]=$tools.GetOffsetShell
  [groups]=$tools.GroupsCommand
  [leader-election]=$tools.LeaderElectionCommand
  [log-dirs]=$tools.LogDirsCommand
  [metadata-quorum]=$tools.MetadataQuorumCommand
  [producer-perf-test]=$tools.ProducerPerformance
  [reassign-partitions]=$tools.reassign.ReassignPartitionsCommand
  [storage]=kafka.tools.StorageTool
  [topics]=$tools.TopicCommand
  [transactions]=$tools.TransactionsCommand
)

name=$(basename "$0" .sh)
java=(java -Xmx256m -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -Xlog:disable -Dlog4j2.configurationFile="$peers/log4j2.xml" -cp "$libs/*")
if [ "$name" != kafka ]; then
  exec "${java[@]}" -XX:SharedArchiveFile="$libs/classes.jsa" "${classes[${name#kafka-}]}" "$@"
fi
KAFKA_LIBS=$libs KAFKA_PROFILE=recorded "$peers/kafka.sh" libs
for name in "${!classes[@]}"; do ln -s "$(realpath "$0")" "$2/kafka-$name.sh"; done
