//! JoinGroup, SyncGroup, Heartbeat and LeaveGroup (keys 11, 14, 12, 13) for classic groups.

use env::Env;
use group::{GroupRequest, Heartbeat, JoinGroup, LeaveGroup, SyncGroup};
use protocol::{
    HeartbeatRequest, JoinGroupRequest, LeaveGroupRequest, Message, Str, SyncGroupRequest,
};

use super::Call;
use crate::answer::Reply;
use crate::coordinators;
use crate::guard::{Read, needs};

needs!(JoinGroupRequest, SyncGroupRequest, HeartbeatRequest, LeaveGroupRequest: Read on Group);

pub(crate) async fn join<E: Env>(call: Call<'_, E>, request: JoinGroupRequest) -> Reply {
    let request = JoinGroup {
        version: call.to.version,
        client_id: call.client_id.clone().unwrap_or_default(),
        client_host: Str::from(format!("/{}", call.peer.addr.ip())),
        request,
    };
    ask(call, request).await
}

pub(crate) async fn sync<E: Env>(call: Call<'_, E>, request: SyncGroupRequest) -> Reply {
    let version = call.to.version;
    ask(call, SyncGroup { version, request }).await
}

pub(crate) async fn heartbeat<E: Env>(call: Call<'_, E>, request: HeartbeatRequest) -> Reply {
    ask(call, Heartbeat { request }).await
}

pub(crate) async fn leave<E: Env>(call: Call<'_, E>, request: LeaveGroupRequest) -> Reply {
    let version = call.to.version;
    ask(call, LeaveGroup { version, request }).await
}

async fn ask<E: Env, R: GroupRequest + Send + 'static>(call: Call<'_, E>, request: R) -> Reply
where
    R::Answer: Message + Send + 'static,
{
    let answer = coordinators::ask(&call, Read, request).await;
    call.to.later(answer)
}
