#!/usr/bin/env bash
# Shows the compiler what a node usually does. `cargo xtask dist` runs this with a program that counts its branches.
# Code that does not run here is compiled for size, so add a load when you add a hot path.
#
# usage: train.sh PROGRAM NEW_FOLDER [DURATION_OF_A_LOAD]
set -euo pipefail
ottla=$(realpath "$1") time=${3:-2s}
# The program would read these as settings.
unset "${!OTTLA_@}" "${!KAFKA_@}"
mkdir "$2"
cd "$2"

start() {
    rm -f ready
    mkfifo ready
    "$ottla" serve --output json --log warn "$@" >ready &
    node=$!
    trap 'kill $node' EXIT
    exec 3<ready
    read -r line <&3
    [[ $line =~ localhost:[0-9]+ ]]
    export OTTLA_BOOTSTRAP=${BASH_REMATCH[0]}
}

# A process writes its counts when it ends.
stop() {
    trap - EXIT
    kill "$node"
    wait "$node"
}

# The counts of clients are dropped: to make them faster, too, would make the program too large.
run() { LLVM_PROFILE_FILE=/dev/null "$ottla" "$@" --timeout 60s >/dev/null; }
bench() { run bench "$@" --duration "$time" --warm-up 0s; }

# With large batches, a rate keeps the loops over bytes from outweighing all other code.
loads() {
    bench produce --batch 1 --record-size 100 --connections 10 --acks 1 "$@"
    bench produce --batch 1 --record-size 100 --connections 1 --in-flight 1 --acks 1 "$@"
    bench produce --batch 1 --connections 64 --in-flight 1 -p 16 "$@"
    bench produce --batch 1 --connections 16 --in-flight 1 -p 1 "$@"
    bench produce --batch 1 --connections 1 --in-flight 1 "$@"
    bench mixed --batch 60 --rate 100000 --fill 200MB -c segment.bytes=33554432 "$@"
    bench e2e --rate 2000 --consumers 4 "$@"
    bench txn --producers 16 "$@"
}

start --listen localhost:0 --data one -X log.cleaner.backoff.ms=100 -X group.initial.rebalance.delay.ms=0
loads
run bench consume --fill 500MB --once --record-size 100
run bench consume --fill 100MB --once -p 20 --batch 4
bench rebalance --protocol classic
bench rebalance --protocol consumer
# These commands have what the load generator lacks: idempotence, the newest versions, keys, groups, and compaction.
run topic create keyed --config cleanup.policy=compact --config segment.bytes=1048576
for codec in none gzip snappy lz4 zstd; do
    seq 100 100000 | sed -E 's/.*(..)/\1 {"order":&,"state":"paid"}/' | run produce keyed -f '%k %v\n' -z $codec
done
run consume keyed --group readers --from-beginning --until-end
run user create somebody
stop
"$ottla" log verify one >/dev/null

start --listen localhost:0 --data three --nodes 3
loads -r 3
stop

# A production node also encrypts each request, and checks an ACL for it.
umask 077
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=node -keyout - \
    -addext subjectAltName=DNS:localhost -addext basicConstraints=CA:FALSE >node.pem 2>/dev/null
cat >node.properties <<END
log.dirs=secure
listeners=SASL_SSL://localhost:0
ssl.keystore.location=node.pem
sasl.enabled.mechanisms=SCRAM-SHA-512
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=User:admin
END
echo training >password
for user in admin app; do cat >$user.properties <<END
security.protocol=SASL_SSL
ssl.truststore.type=PEM
ssl.truststore.location=trusted.pem
sasl.mechanism=SCRAM-SHA-512
sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username="$user" password="training";
END
done
openssl x509 -in node.pem -out trusted.pem
"$ottla" format --config node.properties --user admin --password-file password >/dev/null
start --config node.properties
export OTTLA_COMMAND_CONFIG=admin.properties
run user create app --password-file password
run acl create app all 'topic:ottla-bench-*'
OTTLA_COMMAND_CONFIG=app.properties
bench produce --batch 1 --record-size 100 --connections 10 --acks 1
bench mixed --batch 60 --rate 50000 --fill 50MB
bench e2e --rate 2000 --consumers 4
stop
rm -r one three secure ready ./*.pem ./*.properties password
