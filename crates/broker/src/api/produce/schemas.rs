//! Has the node's schema registry check the values of a batch (`ottla.schema.validation`).
//!
//! A refusal is final only if the registry has read its topic to the end after the batch arrived.
//! So a record whose schema was acknowledged before is never refused for good.
//!
//! It also keeps other producers out of the registry's own topic.

use env::{Clock, Either, Env, race};
use flow::slice::TimeSlice;
use flow::wait::until;
use metadata::SchemaValidation;
use metadata::names::{SCHEMAS_TOPIC, SCHEMAS_TRANSACTIONAL_ID};
use records::validate::is_compressed;
use records::{Batch, BatchError, RecordViews, Validated};
use types::ErrorCode;

use super::checks::{ADMIN_CLIENT, Refusal};
use crate::api::Call;
use crate::context::Context;
use crate::program::{InvalidRecords, SchemaValidator};

/// The connection reads no further request during this wait.
const CATCH_UP_MS: i64 = 2_000;
/// The ids of a batch that decompresses to more are checked on another thread.
const QUICK_BYTES_MAX: usize = 64 << 10;

/// The outer error says that the records could not be read.
type Checked = Result<Result<(), InvalidRecords>, BatchError>;

pub(super) async fn check<E: Env>(
    context: &Context<E>,
    slice: &mut TimeSlice<'_, E>,
    topic: &protocol::Str,
    depth: SchemaValidation,
    batch: &Validated,
) -> Result<(), Refusal> {
    // Clients repeat a batch after this code, and know that nothing was written.
    let try_again = |why: &str| {
        let message = format!("The topic has ottla.schema.validation, and {why}");
        Refusal::new(ErrorCode::NOT_ENOUGH_REPLICAS, message)
    };
    let Some(validator) = &context.cluster.process.schemas else {
        let why = "this broker runs no schema registry. Set ottla.schemas.listener on all brokers";
        return Err(try_again(why));
    };
    let limit = context.config.limits.decompressed_bytes_max;
    let mut has_caught_up = false;
    loop {
        let is_small = !is_compressed(&batch.bytes) || batch.bytes.len() < QUICK_BYTES_MAX;
        let quick = (depth == SchemaValidation::Id && is_small).then(|| {
            check_within(
                &**validator,
                topic,
                depth,
                batch,
                QUICK_BYTES_MAX.min(limit),
            )
        });
        let checked = match quick.filter(Result::is_ok) {
            Some(checked) => checked,
            None => {
                let (validator, topic, batch) = (validator.clone(), topic.clone(), batch.clone());
                let step = move |limit| check_within(&*validator, &topic, depth, &batch, limit);
                slice.run_codec(limit, step, Result::is_err).await
            }
        };
        let unreadable = |why: BatchError| Refusal::new(ErrorCode::INVALID_RECORD, why.to_string());
        let Err(invalid) = checked.map_err(unreadable)? else {
            return Ok(());
        };
        if has_caught_up || !invalid.is_schema_unknown {
            return Err(refusal(invalid));
        }
        let deadline = context.env.clock().mono().after_ms(CATCH_UP_MS);
        match race(validator.catch_up(), until(&context.env, Some(deadline))).await {
            Either::First(true) => has_caught_up = true,
            _ => return Err(try_again("this broker cannot read the latest schemas")),
        }
    }
}

/// Checks a batch for `_schemas`. A stray record could give an id to another schema, or stop all changes.
pub(super) async fn check_writer<E: Env>(
    call: &mut Call<'_, E>,
    transactional_id: Option<&str>,
    batch: &Validated,
) -> Result<(), Refusal> {
    let is_of_registry = batch.header.attributes.is_transactional()
        && transactional_id == Some(SCHEMAS_TRANSACTIONAL_ID);
    if is_of_registry || call.client_id.as_deref() == Some(ADMIN_CLIENT) {
        return Ok(());
    }
    let context = call.context;
    let is_admitted = match &context.cluster.process.schemas {
        Some(registry) => {
            // The keys of a large batch stay unread. An empty key is none of a registry.
            let admits = registry.admits_foreign(keys(batch).unwrap_or_else(|| vec![Vec::new()]));
            let deadline = context.env.clock().mono().after_ms(CATCH_UP_MS);
            match race(admits, until(&context.env, Some(deadline))).await {
                Either::First(is_admitted) => is_admitted,
                Either::Second(()) => None,
            }
        }
        None => Some(false),
    };
    match is_admitted {
        Some(true) => Ok(()),
        Some(false) => Err(Refusal::new(
            ErrorCode::POLICY_VIOLATION,
            format!(
                "Only the schema registry writes to {SCHEMAS_TOPIC}. Add schemas with `ottla schema register` or \
                 `ottla schema import`. To repair the topic by hand, use the client id {ADMIN_CLIENT}."
            ),
        )),
        None => Err(Refusal::new(
            ErrorCode::NOT_ENOUGH_REPLICAS,
            format!("This broker cannot find out whether another registry owns {SCHEMAS_TOPIC}"),
        )),
    }
}

fn keys(batch: &Validated) -> Option<Vec<Vec<u8>>> {
    let body = Batch::parse(&batch.bytes)
        .ok()?
        .body(QUICK_BYTES_MAX)
        .ok()?;
    if body.len() > QUICK_BYTES_MAX {
        return None;
    }
    let records = RecordViews::new(&body, batch.header.records_count).ok()?;
    records.map(|it| Some(it.ok()?.key?.to_vec())).collect()
}

fn check_within(
    validator: &dyn SchemaValidator,
    topic: &str,
    depth: SchemaValidation,
    batch: &Validated,
    decompressed_bytes_max: usize,
) -> Checked {
    let body = Batch::parse(&batch.bytes)?.body(decompressed_bytes_max)?;
    let records = RecordViews::new(&body, batch.header.records_count)?;
    Ok(validator.check(topic, depth == SchemaValidation::Payload, records))
}

fn refusal(invalid: InvalidRecords) -> Refusal {
    let first = invalid.records.first();
    let message = first.map(|(index, why)| {
        format!("Record {index} of the batch fails ottla.schema.validation: {why}")
    });
    Refusal {
        code: ErrorCode::INVALID_RECORD,
        message,
        record_errors: invalid.records,
    }
}
