//! Finds the other connectors that use what only one may use.

use env::Env;

use crate::kind::Kind;
use crate::store::Target;
use crate::worker::Shared;
use crate::{Context, Mistakes};

/// The claims of a connector that another connector has too. A stopped connector has none.
///
/// Two requests can pass this check at once, so each task repeats it with its connector's `version`. Then
/// only earlier versions count, and the connector that was changed last fails.
pub(crate) async fn conflicts<E: Env>(
    shared: &Shared<E>,
    kind: &Kind<E>,
    context: &Context<E>,
    version: Option<i64>,
) -> Mistakes {
    let mut mistakes = Mistakes::default();
    let claims = (kind.claims)(context);
    if claims.is_empty() {
        return mistakes;
    }
    for (name, stored) in shared.configs.read(|it| it.connectors.clone()) {
        if name == context.name()
            || stored.target == Target::Stopped
            || stored.is_source != kind.is_source()
            || version.is_some_and(|it| it < stored.version)
        {
            continue;
        }
        let Ok(other) = shared.plan(&stored).await else {
            continue;
        };
        let theirs = (other.kind.claims)(&other.context);
        for claim in claims
            .iter()
            .filter(|it| theirs.iter().any(|other| other.what == it.what))
        {
            mistakes.add(
                context.settings().spelling(claim.setting),
                format_args!(
                    "The connector {name} uses {} too, and two connectors cannot share it. \
                     Change this setting, or stop or delete {name}.",
                    claim.what
                ),
            );
        }
    }
    mistakes
}
