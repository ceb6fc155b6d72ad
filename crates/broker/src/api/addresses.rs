//! Where a client finds the brokers: on the listener with the name of the one that it came through.

use env::Env;
use metadata::{BrokerRegistration, Image};
use protocol::Str;

use super::Call;

impl<E: Env> Call<'_, E> {
    /// The host and port of a broker for this client. `None` if the broker has no such listener.
    pub fn address_of(&self, broker: &BrokerRegistration) -> Option<(Str, i32)> {
        let config = &self.context.config;
        // All brokers must name the same address, or clients connect again at each change.
        let endpoint = broker.endpoint(&config.listeners[self.peer.listener].name);
        // A certificate has the name of its node, and not each address.
        let has_tls = || {
            config
                .security
                .listener(&self.listener().name)
                .tls
                .is_some()
        };
        if broker.id == config.node_id
            && (endpoint.is_none() || !(self.context.image().has_several_brokers() || has_tls()))
        {
            return Some(self.endpoint());
        }
        endpoint.map(|it| (it.host.clone(), i32::from(it.port)))
    }

    /// The brokers that this client can reach, with their addresses.
    pub fn brokers<'a>(
        &self,
        image: &'a Image,
        with_fenced: bool,
    ) -> impl Iterator<Item = (&'a BrokerRegistration, (Str, i32))> {
        (image.brokers())
            .filter(move |broker| with_fenced || !broker.fenced)
            .filter_map(|broker| Some((&**broker, self.address_of(broker)?)))
    }

    /// Clients send admin requests to the broker that is named as the controller. Every broker
    /// forwards them, so this one names itself unless it is fenced.
    pub fn controller_id(&self, image: &Image) -> i32 {
        let ids = self.brokers(image, false).map(|(broker, _)| broker.id);
        let best = ids.min_by_key(|id| *id != self.context.config.node_id);
        best.map_or(-1, |id| id.0)
    }
}
