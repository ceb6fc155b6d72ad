// What the clients have asked and were told: their operations, and from these the state of producers,
// transactions and groups. What a coordinator does by itself, such as a timeout, is in its log lines.

/** The requests of clients. */
const operations = events.filter((event) => event.kind === "request" && !nodes.has(event.machine));

/** The response to a request, if it has arrived by this time. */
function answerTo(request, time = run.end) {
  const response = responses.get(request.index);
  return response?.arrived <= time ? response : undefined;
}

/** For each request without a response, when its client next uses that API. The recording does not tell when it gives up. */
const givenUp = (() => {
  const [times, next] = [new Map(), new Map()];
  for (const request of operations.toReversed()) {
    const key = `${request.machine} ${request.api}`;
    if (!answerTo(request)) times.set(request, next.get(key) ?? run.end);
    next.set(key, request.t);
  }
  return times;
})();

/** Each partition in a list of topics, with its name. The APIs differ in how they call these. */
function partitionsIn(topics = []) {
  return topics.flatMap((topic) =>
    (topic.partitions ?? topic.partition_data ?? topic.partition_responses ?? []).map((it) =>
      ({ ...it, name: `${topic.name ?? topic.topic_id}-${it.index ?? it.partition_index ?? it}` })));
}

/**
 * Follows the operations up to an event. A row changes when a node answers without an error, and keeps
 * its `last` request.
 */
function clientsAt(last) {
  const state = { producers: new Map(), transactions: new Map(), members: new Map(), offsets: new Map() };
  for (const event of events) {
    if (event.index > last.index) break;
    const request = events[event.request] ?? event;
    if (!Object.hasOwn(FOLLOWERS, event.api ?? "") || nodes.has(request.machine)) continue;
    const row = (table, ...key) => {
      const name = key.join("\n");
      if (!state[table].has(name)) state[table].set(name, { key, last: request });
      const found = state[table].get(name);
      if (event === request) found.last = request;
      return found;
    };
    const told = event === request ? undefined : (event.parsed ??= fieldsOf(event));
    FOLLOWERS[event.api]({ row, asked: (request.parsed ??= fieldsOf(request)), told, isDone: told !== undefined && !event.error, state });
  }
  return state;
}

/** Adds partitions to a transaction. The first ones open it. */
function extend({ row, asked, isDone }, names) {
  const id = asked.transactional_id ?? asked.v3_and_below_transactional_id;
  if (id === undefined) return undefined;
  const transaction = row("transactions", id);
  if (!isDone) return undefined;
  if (transaction.state !== "open") Object.assign(transaction, { state: "open", parts: new Set(), offsets: [] });
  for (const name of names) transaction.parts.add(name);
  return transaction;
}

function followProduce(exchange) {
  const { row, asked, told } = exchange;
  const [sent, results] = [partitionsIn(asked.topic_data), partitionsIn(told?.responses)];
  for (const { name, records } of sent) {
    if (records?.producer_id === undefined) continue;
    const [producer, result] = [row("producers", records.producer_id, name), results.find((it) => it.name === name)];
    if (!told) producer.sent = records;
    else if (result && !result.error_code) Object.assign(producer, { acked: records, offset: result.base_offset });
  }
  extend(exchange, sent.map((it) => it.name));
}

function followInit({ row, asked, told, isDone }) {
  if (asked.transactional_id === undefined) return;
  const transaction = row("transactions", asked.transactional_id);
  if (isDone) Object.assign(transaction, { state: "empty", parts: undefined, id: told.producer_id, epoch: told.producer_epoch });
}

function followEnd({ row, asked, told, isDone, state }) {
  const transaction = row("transactions", asked.transactional_id);
  if (!isDone) return;
  for (const [key, offset] of asked.committed && transaction.state === "open" ? transaction.offsets : []) {
    state.offsets.set(key.join("\n"), { key, offset, last: transaction.last });
  }
  transaction.state = asked.committed ? "committed" : "aborted";
  transaction.id = told.producer_id ?? asked.producer_id;
  transaction.epoch = told.producer_epoch ?? asked.producer_epoch;
}

function followTxnCommit(exchange) {
  const { group_id: group, topics } = exchange.asked;
  extend(exchange, [`offsets of ${group}`])?.offsets.push(...partitionsIn(topics).map((it) => [[group, it.name], it.committed_offset]));
}

function followCommit({ row, asked, told }) {
  const results = partitionsIn(told?.topics);
  for (const { name, committed_offset: offset } of partitionsIn(asked.topics)) {
    const committed = row("offsets", asked.group_id, name);
    if (results.some((it) => it.name === name && !it.error_code)) committed.offset = offset;
  }
}

/** A follower for the requests of a member. `news` says what a response without an error changes. */
const followMember = (news) => ({ row, asked, told, isDone }) => {
  const id = asked.member_id ?? told?.member_id;
  if (id === undefined) return;
  const member = row("members", asked.group_id, id);
  if (isDone) Object.assign(member, news(asked, told));
};

function followLeave({ row, asked, isDone }) {
  for (const { member_id: id } of asked.members ?? [asked]) {
    if (id !== undefined) Object.assign(row("members", asked.group_id, id), isDone && { state: "left" });
  }
}

/** A member leaves with the epoch -1, which is left out of the fields, or with -2. */
const followHeartbeat = followMember((asked, told) => {
  if (!(asked.member_epoch >= 0)) return { state: "left", assigned: [] };
  const assignment = told.assignment && { assigned: partitionsIn(told.assignment.topic_partitions).map((it) => it.name) };
  return { state: "member", epoch: told.member_epoch, ...assignment };
});

const FOLLOWERS = {
  Produce: followProduce,
  InitProducerId: followInit,
  AddPartitionsToTxn: (it) => extend(it, partitionsIn(it.asked.v3_and_below_topics).map(({ name }) => name)),
  AddOffsetsToTxn: (it) => extend(it, [`offsets of ${it.asked.group_id}`]),
  TxnOffsetCommit: followTxnCommit,
  EndTxn: followEnd,
  OffsetCommit: followCommit,
  JoinGroup: followMember((_, told) => ({ state: "joined", epoch: told.generation_id })),
  SyncGroup: followMember(() => ({ state: "synced" })),
  Heartbeat: followMember(() => ({})),
  LeaveGroup: followLeave,
  ConsumerGroupHeartbeat: followHeartbeat,
  ShareGroupHeartbeat: followHeartbeat,
  StreamsGroupHeartbeat: followHeartbeat,
};
