//! How a statically linked program resolves host names. See docs/internals/design-notes.md.

use std::ffi::{c_char, c_int};

/// Makes glibc use `/etc/hosts` and DNS, whatever `/etc/nsswitch.conf` says. Call it before the first thread starts.
///
/// glibc has these two built in. Other sources are shared libraries, and a static program that loads `myhostname`
/// crashes.
#[allow(unsafe_code, reason = "no crate wraps this function of glibc")]
pub(crate) fn use_built_in_sources() {
    unsafe extern "C" {
        fn __nss_configure_lookup(database: *const c_char, sources: *const c_char) -> c_int;
    }
    // SAFETY: The declaration is that of <nss.h>. Both strings end with a zero and live for ever.
    let status = unsafe { __nss_configure_lookup(c"hosts".as_ptr(), c"files dns".as_ptr()) };
    assert_eq!(status, 0, "glibc knows the database `hosts`");
}
