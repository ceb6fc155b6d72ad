//! When own certificates expire. The log warns once a day about one that expires soon.

use std::collections::BTreeSet;
use std::sync::Mutex;
use std::time::UNIX_EPOCH;

use der::DateTime;
use rustls::pki_types::CertificateDer;

use crate::certificate::Certificate;
use crate::names::subject;

const NOTICE_DAYS: u64 = 14;
const DAY_SECONDS: u64 = 24 * 60 * 60;

/// The end of a certificate, and the day of a warning. Several listeners can have one certificate.
static WARNED: Mutex<BTreeSet<(DateTime, u64)>> = Mutex::new(BTreeSet::new());

pub(crate) fn warn(chain: &[CertificateDer<'_>]) {
    let today = UNIX_EPOCH.elapsed().unwrap_or_default().as_secs() / DAY_SECONDS;
    for certificate in chain {
        if let Some(end) = not_after(certificate)
            && end.unix_duration().as_secs() / DAY_SECONDS <= today + NOTICE_DAYS
            && WARNED
                .lock()
                .expect("no holder of this lock panics")
                .insert((end, today))
        {
            let subject = subject(certificate);
            tracing::warn!(
                event = "certificate_expiring",
                subject,
                "a certificate is valid only until {end}: replace the key store"
            );
        }
    }
}

/// The earliest end of a certificate in `chain`, in seconds since 1970.
pub(crate) fn first_end_seconds(chain: &[CertificateDer<'_>]) -> Option<u64> {
    let ends = chain.iter().filter_map(|it| not_after(it));
    Some(ends.min()?.unix_duration().as_secs())
}

fn not_after(certificate: &[u8]) -> Option<DateTime> {
    Certificate::parse(certificate)?.not_after()
}
