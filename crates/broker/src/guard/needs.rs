//! How an API states the rights that it needs.
//!
//! `dispatch` accepts no request type without this. The table in `docs/reference/permissions.md` is made
//! from it, and in tests a handler panics if it checks a right that it has not stated.

use protocol::Request;

use super::{Access, Operation, Resource};

pub(crate) type Need = (Operation, Resource);

/// Implement it with [`needs`].
pub(crate) trait Guarded: Request {
    const NEEDS: &[Need];

    /// The answer to a client that may not send this request at all.
    fn refusal(_: &Access) -> Option<Self::Response> {
        None
    }
}

/// * `needs!(VoteRequest: only ClusterAction on Cluster)`: others never reach the handler.
/// * `needs!(OffsetCommitRequest: Read on Group, Read on Topic)`: the handler checks each resource.
/// * `needs!(ApiVersionsRequest: nothing)`.
macro_rules! needs {
    ($($request:ident),+: nothing) => {
        $crate::guard::needs!(@state [] {} $($request)+);
    };
    ($($request:ident),+: only $operation:ident on Cluster) => {
        $crate::guard::needs!(@state [($crate::guard::$operation, $crate::guard::Cluster)] {
            fn refusal(access: &$crate::guard::Access) -> Option<Self::Response> {
                let error = access.check_cluster($crate::guard::$operation).err()?;
                Some(Self::Response { error_code: error.0, ..Default::default() })
            }
        } $($request)+);
    };
    ($($request:ident),+: $($operation:ident on $resource:ident),+) => {
        $crate::guard::needs!(@state [$(($crate::guard::$operation, $crate::guard::$resource)),+] {} $($request)+);
    };
    (@state $needs:tt { $($refusal:item)? } $request:ident $($more:ident)*) => {
        impl $crate::guard::Guarded for ::protocol::$request {
            const NEEDS: &[$crate::guard::Need] = &$needs;
            $($refusal)?
        }
        $crate::guard::needs!(@state $needs { $($refusal)? } $($more)*);
    };
    (@state $needs:tt $refusal:tt) => {};
}

pub(crate) use needs;
