# Functions for the lines of sessions. $AT is the option --bootstrap-server with the first node.

# Runs `ottla` to prepare something.
given() { ottla "$@" --timeout 60s >&2; }

# Repeats a command until it succeeds.
await() { until eval "$1" >&2; do sleep 0.1; done; }

# Waits until all nodes know all changes so far. A node answers a change when it has applied it.
settle() { for node in $NODES; do given quota set --user settle producer_byte_rate=$((RANDOM + 1)) -b "$node"; done; }

# Kafka prints some lists in the order of a hash table. These sort the lines of each paragraph, and the words of each line.
paragraphs() { python3 -c 'import sys; print("\n\n".join(sorted("\n".join(sorted(it.split("\n"))) for it in sys.stdin.read().split("\n\n"))))'; }
words() { python3 -c 'import re, sys; [print(*sorted(re.split("[ ,\t]", line.rstrip("\n")))) for line in sys.stdin]'; }

# For figures that differ between runs, and for the widths that follow them.
numbers() { sed -E 's/[0-9]+/N/g; s/ +/ /g'; }

without_ids() { sed -E 's/TopicId: [^\t]+\t//'; }

# Writes one record to the topic `orders` in a transaction that stays open. It always runs Ottla's script.
open_transaction() {
  (exec -a kafka-producer-perf-test ottla $AT --topic orders --payload-monotonic --num-records 2 --throughput 0.001 \
    --transactional-id "$1" --transaction-duration-ms 900000 --command-property transaction.timeout.ms=900000) &
  await 'ottla txn producers orders --open | grep orders'
}

# Leaves out Java's stack traces.
untraced() { sed -E '/^(\tat |\t\.\.\. |Caused by: |(java|org\.apache)\.[A-Za-z.]*(Exception|Error)\b)/d; /^$/d'; }
