// The nodes, their connections, their disks, their bucket and their settings.

import { useQuery } from "../api.js";
import { bytes, capital, number, sum } from "../format.js";
import { Badge, Card, Empty, Figures, Heading, html, Loaded, Meter } from "../parts/basics.js";
import { Settings } from "../parts/settings.js";
import { numbers, Table } from "../parts/table.js";
import { link } from "../router.js";

const TONES = { active: "good", drained: "warn", fenced: "bad", "no answer": "bad" };

/** The brokers, and the voters that are none. Only a controller fences brokers, so the node also asks each of them. */
function allNodes({ nodes, quorum, silent }) {
  const voters = quorum?.voters.map((it) => it.node) ?? [];
  const role = (node) => (!quorum ? null : node === quorum.leader ? "Active controller" : voters.includes(node) ? "Voter" : "Observer");
  const behind = (node) => quorum && [...quorum.voters, ...quorum.observers].find((it) => it.node === node)?.behind;
  const controllers = voters.filter((node) => nodes.every((it) => it.node !== node)).map((node) => ({ node, state: "no broker" }));
  const state = (it) => (silent.includes(it.node) ? "no answer" : it.state);
  return [...nodes, ...controllers].map((it) => ({ ...it, state: state(it), role: role(it.node), metadata_lag: behind(it.node) }));
}

const stateBadge = ({ state }) => html`<${Badge} tone=${TONES[state]}>${capital(state)}<//>`;

/** What each running broker says about itself. The data are null without the right to ask. */
const useReports = () => useQuery("nodes", {}, { every: 5000 });
const reportOf = (reports, node) => reports?.find((it) => it.node === node);

export function NodeTable({ cluster, reports, isBrief }) {
  const columns = [
    { title: "Node", kind: "name", value: (it) => it.node, show: (it) => `Node ${it.node}` },
    { title: "State", value: (it) => it.state, show: stateBadge },
    { title: "Quorum", value: (it) => it.role },
    { title: "Address", kind: "mono minor", value: (it) => it.address },
    !isBrief && { title: "Version", value: (it) => reportOf(reports, it.node)?.version },
    !isBrief && { title: "Rack", value: (it) => it.rack },
    numbers("Leads", (it) => it.leads),
    !isBrief && numbers("Replicas", (it) => it.replicas),
    numbers("Not in sync", (it) => it.behind),
    !isBrief && numbers("Metadata lag", (it) => it.metadata_lag),
  ];
  return html`<${Table} label="Nodes" columns=${columns.filter(Boolean)} rows=${allNodes(cluster)} id=${(it) => it.node}
    href=${(it) => link(["nodes", it.node])} pageSize=${isBrief ? 10 : 50} />`;
}

function Connections({ query, node }) {
  const columns = [
    { title: "Listener", kind: "name", value: (it) => it.listener },
    numbers("Open", (it) => it.open),
    numbers("Accepted since the start", (it) => it.accepted),
    numbers("Logins", (it) => it.logins),
    numbers("Failed logins", (it) => it.failed_logins),
  ];
  return html`<${Card} title="Connections">
    ${query.data === null ? html`<${Empty} icon="access" title="Connections need the right DescribeConfigs on the cluster" />`
      : html`<${Loaded} query=${query}>${(reports) => html`
        <${Table} label="Connections" columns=${columns} rows=${reportOf(reports, node)?.connections ?? []} id=${(it) => it.listener}
          empty=${html`<${Empty} icon="nodes" title="This node has not reported its connections" />`} />`}<//>`}
  <//>`;
}

function Disks({ cluster, node }) {
  const query = useQuery(cluster.findings && "disks", {}, { every: 10_000 });
  const used = (it) => (it.total_bytes ? 1 - it.free_bytes / it.total_bytes : null);
  const meter = (part) => html`<${Meter} part=${part} tone=${part > 0.95 ? "bad" : part > 0.8 ? "warn" : null} />${Math.round(100 * part)} %`;
  const columns = [
    node == null && { title: "Node", kind: "name", value: (it) => it.node, show: (it) => `Node ${it.node}` },
    { title: "Directory", kind: "mono clipped", value: (it) => it.path, show: (it) => html`<span title=${it.path}>${it.path}</span>` },
    { title: "State", show: (it) => html`<${Badge} tone=${it.online ? "good" : "bad"}>${it.online ? "Online" : "Offline"}<//>` },
    { title: "Disk used", value: used, show: (it) => used(it) && meter(used(it)) },
    numbers("Logs", (it) => it.log_bytes, bytes),
    numbers("Free", (it) => it.free_bytes, bytes),
    numbers("Size", (it) => it.total_bytes, bytes),
  ];
  return html`<${Card} title="Disks">
    ${cluster.findings ? html`<${Loaded} query=${query}>${(disks) => html`
      <${Table} label="Disks" columns=${columns.filter(Boolean)} rows=${disks.filter((it) => node == null || it.node === node)}
        id=${(it) => `${it.node} ${it.path}`} empty=${html`<${Empty} icon="nodes" title="No broker has reported its disks" />`} />`}<//>`
      : html`<${Empty} icon="access" title="Disks need the right Describe on the cluster" />`}
  <//>`;
}

/** A cluster without a bucket gets no card. */
function Bucket({ reports, node }) {
  const rows = (reports ?? []).filter((it) => it.bucket && (node == null || it.node === node));
  if (rows.length === 0) return null;
  const total = (field, operation) => (it) => sum(it.bucket.requests.filter((one) => !operation || one.operation === operation).map((one) => one[field]));
  const troubles = ({ bucket }) => [
    ...[...bucket.requests, bucket.diskless].map((it) => it.failure).filter(Boolean),
    ...bucket.broken_objects.map(([key, why]) => `The object ${key} ${why}`),
    ...bucket.stuck_uploads.map(([, why]) => why),
  ];
  const columns = [
    node == null && { title: "Node", kind: "name", value: (it) => it.node, show: (it) => `Node ${it.node}` },
    { title: "State", show: (it) => html`<${Badge} tone=${troubles(it).length ? "bad" : "good"}>${troubles(it).length ? "Failing" : "Working"}<//>` },
    numbers("Requests", total("count")),
    numbers("Errors", total("errors")),
    numbers("Uploaded", total("bytes", "put"), bytes),
    numbers("Downloaded", total("bytes", "get"), bytes),
    numbers("To upload", (it) => it.bucket.upload_lag_bytes, bytes),
    rows.some((it) => troubles(it).length) && { title: "Cause", kind: "clipped", show: (it) => html`<span title=${troubles(it).join("\n")}>${troubles(it)[0]}</span>` },
  ];
  return html`<${Card} title="Bucket ${rows[0].bucket.url}">
    <${Table} label="Bucket" columns=${columns.filter(Boolean)} rows=${rows} id=${(it) => it.node} />
  <//>`;
}

export function Nodes() {
  const query = useQuery("overview");
  const reports = useReports().data;
  const quorum = query.data?.quorum;
  return html`<${Heading} title="Nodes" below=${quorum ? `Node ${quorum.leader} is the active controller, in epoch ${quorum.epoch}` : "\u00a0"} />
    <${Loaded} query=${query}>${(cluster) => html`<${Card}><${NodeTable} cluster=${cluster} reports=${reports} /><//><${Disks} cluster=${cluster} />
      <${Bucket} reports=${reports} />`}<//>`;
}

export function Node({ name }) {
  const query = useQuery("overview");
  const node = query.data && allNodes(query.data).find((it) => String(it.node) === name);
  const reports = useReports();
  const version = reportOf(reports.data, node?.node)?.version;
  const below = node && [node.address, node.role, version && `Version ${version}`, node.rack && `Rack ${node.rack}`].filter(Boolean).join(" · ");
  return html`<${Heading} title="Node ${name}" parent="Nodes" badge=${node && stateBadge(node)} below=${below} />
    <${Loaded} query=${query}>${(cluster) => node?.address ? html`
      <${Figures} of=${[
        ["Leads", number(node.leads)],
        ["Replicas", number(node.replicas)],
        ["Not in sync", number(node.behind), { tone: node.behind > 0 && "warn" }],
        ["Metadata lag", number(node.metadata_lag)],
      ]} />
      ${TONES[node.state] !== "bad" && html`<${Connections} query=${reports} node=${node.node} />
        <${Disks} cluster=${cluster} node=${node.node} /><${Bucket} reports=${reports.data} node=${node.node} />
        <${Settings} owner=${{ broker: name }} />`}`
      : html`<${Card}><${Empty} icon="nodes" title=${node ? "This node is only a controller" : "There is no such node"} /><//>`}<//>`;
}
