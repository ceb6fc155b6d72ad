// Transactions, those that hang, and producers.

import { post, useQuery } from "../api.js";
import { duration, exactDuration, time } from "../format.js";
import { Badge, Card, Choice, Empty, Heading, html, Loaded, Tabs } from "../parts/basics.js";
import { Confirm, Opens } from "../parts/dialog.js";
import { Planned } from "../parts/plan.js";
import { actions, numbers, Table } from "../parts/table.js";
import { link } from "../router.js";
import { useState } from "../vendor/hooks.js";

const TABS = { transactions: List, hanging: Hanging, producers: Producers };
const TONES = { Ongoing: "info", PrepareCommit: "warn", PrepareAbort: "warn", CompleteCommit: "good" };
const AGES = [["0s", "Any age"], ["1m", "1 min"], ["15m", "15 min"]];

export function Transactions({ name }) {
  const current = Object.hasOwn(TABS, name) ? name : "transactions";
  return html`<${Heading} title="Transactions" below="Consumers with read_committed cannot read past an open transaction" />
    <${Tabs} path=${["transactions"]} of=${Object.keys(TABS)} current=${current} /><${TABS[current]} />`;
}

const Abort = ({ id, started, close }) => html`<${Planned} title="Abort the transaction of ${id}" verb="Abort transaction"
  call="transactions/abort" args=${{ id, started }} done=${() => `Aborted ${id}`} close=${close} />`;

const abortHanging = (it) => ({
  title: `Abort in ${it.topic}-${it.partition}`,
  text: `The records of producer ${it.producer} from offset ${it.open_from} on are never committed.`,
  verb: "Abort transaction",
  submit: () => post("transactions/abort-hanging", it).then(() => "Aborted the transaction"),
});

function List() {
  const columns = [
    { title: "Transactional id", kind: "name clipped", value: (it) => it.id },
    { title: "State", value: (it) => it.state, show: (it) => html`<${Badge} tone=${TONES[it.state]}>${it.state}<//>` },
    { title: "Partitions", kind: "clipped minor", value: (it) => it.partitions?.join(", ") },
    numbers("Open for", (it) => (it.started ? Date.now() - new Date(it.started) : null), duration),
    numbers("Timeout", (it) => it.timeout_ms, exactDuration, "minor"),
    numbers("Producer", (it) => it.producer, String, "minor"),
    numbers("Coordinator", (it) => it.coordinator, (it) => (it == null ? "–" : `Node ${it}`), "minor"),
    actions((it) => html`<${Opens} dialog=${Abort} of=${it} may=${it.may_abort} kind="small danger">Abort<//>`),
  ];
  return html`<${Loaded} query=${useQuery("transactions")}>${(rows) => html`<${Card}>
    <${Table} label="Transactions" filter=${rows.length > 0 && "Filter transactions"} columns=${columns} rows=${rows} id=${(it) => it.id}
      sortBy=${{ title: "Open for", isDown: true }}
      empty=${html`<${Empty} icon="transactions" title="No transactions yet">They appear when a producer with a <code>transactional.id</code> starts.<//>`} />
  <//>`}<//>`;
}

const openFrom = (it) => it.open_from != null && link(["topics", it.topic, "records"], { partition: it.partition, order: "oldest", from: it.open_from });
const producerId = (it) => `${it.topic} ${it.partition} ${it.producer}`;

// The node sends no more.
const PRODUCERS_MAX = 1000;

const PRODUCERS = [
  { title: "Topic", kind: "name clipped", value: (it) => it.topic },
  numbers("Partition", (it) => it.partition),
  numbers("Producer", (it) => it.producer, String),
  numbers("Epoch", (it) => it.epoch),
  numbers("Sequence", (it) => it.sequence),
  { title: "Last write", value: (it) => it.last_write, show: (it) => time(it.last_write) },
  { title: "Open transaction", value: (it) => it.open_from, show: (it) => (openFrom(it) ? html`<a href=${openFrom(it)}>From offset ${it.open_from}</a>` : null) },
];

export function Producers({ topic }) {
  return html`<${Loaded} query=${useQuery("producers", { topic }, { every: 5000 })}>${(rows) => html`<${Card} title=${rows.length < PRODUCERS_MAX ? undefined : `The ${PRODUCERS_MAX} latest producers`}>
    <${Table} label="Producers" filter=${!topic && rows.length > 0 && "Filter producers"} columns=${PRODUCERS.slice(topic ? 1 : 0)} rows=${rows} id=${producerId}
      sortBy=${{ title: "Last write", isDown: true }}
      empty=${html`<${Empty} icon="transactions" title="No producers">Partitions remember only idempotent and transactional producers.<//>`} />
  <//>`}<//>`;
}

function Hanging() {
  const [age, setAge] = useState("15m");
  const query = useQuery("transactions/hanging", { older_than: age }, { every: 15_000 });
  const abort = (it) => html`<${Opens} dialog=${Confirm} of=${abortHanging(it)} may="transactions/abort-hanging" kind="small danger">Abort<//>`;
  const columns = [...PRODUCERS, actions(abort)];
  return html`<${Card} title="Open in a partition, and unknown to the coordinators"
    tools=${html`<div class="row"><span class="quiet">Silent for</span><${Choice} label="Silent for" of=${AGES} value=${age} set=${setAge} /></div>`}>
    <${Loaded} query=${query}>${(rows) => html`<${Table} label="Hanging transactions" columns=${columns} rows=${rows} id=${producerId}
      empty=${html`<${Empty} icon="good" title="No transaction hangs" />`} />`}<//>
  <//>`;
}
