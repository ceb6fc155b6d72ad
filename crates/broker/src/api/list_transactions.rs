//! ListTransactions (key 66): the transactional ids that this node coordinates.

use std::sync::Arc;

use env::{Env, Spawner};
use metadata::names::TRANSACTIONS_TOPIC;
use protocol::list_transactions_response::TransactionState;
use protocol::{ListTransactionsRequest, ListTransactionsResponse, Str};
use text::pattern::Pattern;
use txn::{List, State};
use types::{ErrorCode, ProducerId};

use super::Call;
use crate::coordinators::{Origin, transactions};
use crate::guard::{Describe, TransactionalId, needs};
use crate::net::answer::Reply;

needs!(ListTransactionsRequest: Describe on TransactionalId);

/// Kafka has these states for a moment, and only in memory.
const PASSING_STATES: [&str; 2] = ["Dead", "PrepareEpochFence"];

/// The [`Pattern::cost`] after which other tasks run. A simple pattern reaches it with the longest id.
const COST_PER_TURN: usize = 1 << 27;

pub(crate) async fn handle<E: Env>(call: Call<'_, E>, request: ListTransactionsRequest) -> Reply {
    let mut response = ListTransactionsResponse::default();
    match list(&call, &request).await {
        Ok(states) => response.transaction_states = states,
        Err(error) => response.error_code = error.0,
    }
    let known = State::ALL.map(State::name);
    response.unknown_state_filters = request.state_filters;
    response
        .unknown_state_filters
        .retain(|name| !known.contains(&&**name) && !PASSING_STATES.contains(&&**name));
    let count = response.transaction_states.len();
    let sorted = move || {
        let states = &mut response.transaction_states;
        states.sort_unstable_by(|a, b| a.transactional_id.cmp(&b.transactional_id));
        response
    };
    Reply::Now(call.to.listing(&call.context.env, count, sorted).await)
}

async fn list<E: Env>(
    call: &Call<'_, E>,
    request: &ListTransactionsRequest,
) -> Result<Vec<TransactionState>, ErrorCode> {
    let pattern = request
        .transactional_id_pattern
        .as_deref()
        .filter(|it| !it.is_empty());
    let pattern = pattern
        .map(Pattern::new)
        .transpose()
        .or(Err(ErrorCode::INVALID_REGULAR_EXPRESSION))?;
    let names = &request.state_filters;
    let is_wanted =
        |state: &State| names.is_empty() || names.iter().any(|it| **it == *state.name());
    let filter = List {
        states: State::ALL.into_iter().filter(is_wanted).collect(),
        producer_ids: Arc::new(
            request
                .producer_id_filters
                .iter()
                .copied()
                .map(ProducerId)
                .collect(),
        ),
        older_than_ms: (request.duration_filter >= 0).then_some(request.duration_filter),
    };
    let mut states = Vec::new();
    for partition in call.context.coordinators.led_partitions(TRANSACTIONS_TOPIC) {
        let listed = transactions::ask_partition(
            &call.context.coordinators,
            Origin::default(),
            Ok(partition),
            filter.clone(),
        )
        .await
        .await;
        // A partial list would hide transactions. After this code, clients ask again.
        let mut listed = listed.or(Err(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS))?;
        listed.retain(|it| (call.access).allows(Describe, TransactionalId, &it.transactional_id));
        for it in listed {
            states.push(TransactionState {
                transactional_id: it.transactional_id,
                producer_id: it.producer_id.0,
                transaction_state: Str::from_static(it.state.name()),
            });
        }
    }
    if let Some(pattern) = pattern {
        states = matching(&call.context.env, &pattern, states).await?;
    }
    Ok(states)
}

async fn matching<E: Env>(
    env: &E,
    pattern: &Pattern,
    states: Vec<TransactionState>,
) -> Result<Vec<TransactionState>, ErrorCode> {
    let (mut found, mut spent) = (Vec::new(), 0);
    for state in states {
        let cost = pattern.cost(&state.transactional_id);
        if cost > COST_PER_TURN {
            return Err(ErrorCode::INVALID_REGULAR_EXPRESSION);
        }
        spent += cost;
        if spent > COST_PER_TURN {
            spent = cost;
            env.spawner().give_way().await;
        }
        found.extend(pattern.matches(&state.transactional_id).then_some(state));
    }
    Ok(found)
}
