// The first screen: is the cluster well, and what does it do?

import { useQuery, useStaleSince } from "../api.js";
import { number, rate } from "../format.js";
import { Card, Empty, Figures, Heading, html, Loaded, Meter, Session } from "../parts/basics.js";
import { ChartCard } from "../parts/chart.js";
import { Verdict } from "../parts/verdict.js";
import { link } from "../router.js";
import { useContext } from "../vendor/hooks.js";
import { PARTIAL_LAG, totalLag } from "./groups.js";
import { OpenListeners } from "./login.js";
import { NodeTable } from "./nodes.js";

export function Overview() {
  const session = useContext(Session);
  const flow = useQuery("flow", {}, { every: 5000 });
  const query = useQuery("overview", {}, { every: 2000 });
  const isStale = useStaleSince() != null;
  const listed = useQuery(query.data && session.has_controller && "groups");
  const groups = listed.error ? undefined : listed.data;
  const hasAllLags = groups?.every((it) => it.has_whole_lag);
  const isListing = session.has_controller && !listed.data && !listed.error;
  const lags = groups?.map((it) => [it.group, totalLag(it), it.uncommitted > 0]).filter(([, lag]) => lag > 0).sort((a, b) => b[1] - a[1]);
  return html`<${Heading} title="Overview" below=${query.data ? `Cluster ${query.data.cluster_id}` : "\u00a0"} />
    <${OpenListeners} session=${session} />
    <${Loaded} query=${query}>${(cluster) => html`
      <${Verdict} ...${cluster} flow=${flow} isStale=${isStale} />
      <${Figures} of=${figures(cluster, groups)} />
      <div class="columns">
        <${ChartCard} title="Records per second" format=${rate} series=${[{ name: "Produced", points: cluster.rate ?? [] }]}
          empty=${cluster.rate ? "The first points come in a few seconds" : "The total includes topics that you may not see"} />
        <${Ranking} title="Busiest topics" section="topics" of=${cluster.busiest} format=${(it) => `${rate(it)}/s`} isWhole=${cluster.has_all_rates}
          empty="No topic gets records now" unknown="The rates of some topics are unknown" />
      </div>
      <div class="columns">
        <${Card} title="Nodes"><${NodeTable} cluster=${cluster} isBrief /><//>
        <${Ranking} title="Groups with the most lag" section="groups" of=${isListing ? undefined : (lags?.slice(0, 3) ?? [])} format=${number} tone="warn"
          isWhole=${hasAllLags} empty="No group is behind" unknown="The lag of some groups is unknown" />
      </div>`}<//>`;
}

function figures({ nodes, silent, topics, partitions, under_replicated, leaderless }, groups) {
  const running = nodes.filter((it) => it.state !== "fenced" && !silent.includes(it.node)).length;
  return [
    ["Brokers", running, { note: `of ${nodes.length}`, tone: running < nodes.length && "warn" }],
    ["Topics", number(topics)],
    ["Groups", number(groups?.length)],
    ["Partitions", number(partitions), { note: "with internal" }],
    ["Under-replicated", number(under_replicated), { tone: under_replicated > 0 && "warn" }],
    ["Without a leader", number(leaderless), { tone: leaderless > 0 && "bad" }],
  ];
}

const Ranking = ({ title, section, of, format, tone, isWhole, empty, unknown }) => html`<${Card} title=${title}>
  ${of?.length === 0 ? html`<${Empty} icon=${section} title=${isWhole ? empty : unknown} />` : html`<ul class="inside ranking">
    ${of?.map(([name, value, isPartial]) => html`<li key=${name}>
      <div><a href=${link([section, name])}>${name}</a><span class="quiet" title=${isPartial ? PARTIAL_LAG : undefined}>${format(value)}${isPartial && "+"}</span></div>
      <${Meter} part=${value / of[0][1]} tone=${tone} />
    </li>`)}
  </ul>`}
  ${of?.length > 0 && !isWhole && html`<footer><span>${unknown}.</span></footer>`}
<//>`;
