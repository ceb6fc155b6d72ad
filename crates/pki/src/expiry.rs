//! When own certificates expire. The log warns once a day about one that expires soon.

use std::collections::BTreeSet;
use std::sync::Mutex;
use std::time::UNIX_EPOCH;

use der::asn1::{GeneralizedTime, UtcTime};
use der::{DateTime, Tag, Tagged};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;

use crate::names::{elements, subject};

const NOTICE_DAYS: u64 = 14;
const DAY_SECONDS: u64 = 24 * 60 * 60;

/// The end of a certificate, and the day of a warning. Several listeners can have one certificate.
static WARNED: Mutex<BTreeSet<(DateTime, u64)>> = Mutex::new(BTreeSet::new());

pub(crate) fn warn(key_store: &[u8]) {
    let today = UNIX_EPOCH.elapsed().unwrap_or_default().as_secs() / DAY_SECONDS;
    for certificate in CertificateDer::pem_slice_iter(key_store).map_while(Result::ok) {
        if let Some(end) = not_after(&certificate)
            && end.unix_duration().as_secs() / DAY_SECONDS <= today + NOTICE_DAYS
            && WARNED
                .lock()
                .expect("no holder of this lock panics")
                .insert((end, today))
        {
            let subject = subject(&certificate);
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

/// RFC 5280, 4.1: the validity follows the algorithm and the issuer.
fn not_after(certificate: &[u8]) -> Option<DateTime> {
    let signed = *elements(elements(certificate)?.first()?.value())?.first()?;
    let fields = elements(signed.value())?.into_iter();
    let validity = fields.filter(|it| it.tag() == Tag::Sequence).nth(2)?;
    let end = elements(validity.value())?.pop()?;
    match end.decode_as::<UtcTime>() {
        Ok(it) => Some(it.to_date_time()),
        Err(_) => Some(end.decode_as::<GeneralizedTime>().ok()?.to_date_time()),
    }
}
