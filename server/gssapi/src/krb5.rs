//! The tasks for which the GSS-API has no function.

use std::{
    ffi::{CStr, CString, c_int},
    ptr::null_mut,
    sync::atomic::{AtomicU64, Ordering},
};

use crate::{
    config,
    error::Error,
    library::{Handle, Library},
};

/// Returns `default_realm` of `krb5.conf`, if it has one.
pub fn default_realm() -> Result<Option<String>, Error> {
    with_context(|library, context| {
        let mut realm = null_mut();
        // SAFETY: the context is valid. After a success, `realm` is a C string that the caller frees.
        unsafe {
            ((library.krb5_get_default_realm)(context, &mut realm) == 0).then(|| {
                let text = CStr::from_ptr(realm).to_string_lossy().into_owned();
                (library.krb5_free_default_realm)(context, realm);
                text
            })
        }
    })
}

/// Returns the realm that `[domain_realm]` gives to a host.
#[must_use]
pub fn host_realm(host: &str) -> Option<String> {
    let (host, mut realms) = (CString::new(host).ok()?, null_mut());
    // SAFETY: the context is valid. After a success, `realms` is a list of C strings up to a null, which the caller frees.
    let realm = with_context(|library, context| unsafe {
        if (library.krb5_get_host_realm)(context, host.as_ptr(), &mut realms) != 0 {
            return None;
        }
        let first = (!(*realms).is_null()).then(|| CStr::from_ptr(*realms).to_string_lossy().into_owned());
        (library.krb5_free_host_realm)(context, realms);
        first
    });
    realm.ok()?.filter(|realm| !realm.is_empty())
}

/// Returns the path in `KRB5_KTNAME` or in `default_keytab_name`, or else that of the system's keytab.
pub fn default_keytab() -> Result<String, Error> {
    let mut name = [0_u8; 4096];
    // SAFETY: the context is valid, and the buffer has that length.
    let status = with_context(|library, context| unsafe {
        (library.krb5_kt_default_name)(context, name.as_mut_ptr().cast(), name.len() as c_int)
    })?;
    match CStr::from_bytes_until_nul(&name) {
        Ok(name) if status == 0 => Ok(name.to_string_lossy().trim_start_matches("FILE:").to_owned()),
        _ => Err("default_keytab_name in krb5.conf is invalid".to_owned().into()),
    }
}

/// A ticket cache in this process. The library creates it at its first use, and never frees it.
pub(crate) struct MemoryCache {
    pub(crate) name: String,
}

impl MemoryCache {
    pub(crate) fn new() -> Self {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        Self { name: format!("MEMORY:quorate-{}", NEXT.fetch_add(1, Ordering::Relaxed)) }
    }
}

impl Drop for MemoryCache {
    fn drop(&mut self) {
        let (Ok(name), mut cache) = (CString::new(self.name.as_str()), null_mut()) else { return };
        // SAFETY: the context is valid, and the handle of the cache is used once.
        let _ = with_context(|library, context| unsafe {
            if (library.krb5_cc_resolve)(context, name.as_ptr(), &mut cache) == 0 {
                (library.krb5_cc_destroy)(context, cache);
            }
        });
    }
}

fn with_context<T>(call: impl FnOnce(&Library, Handle) -> T) -> Result<T, Error> {
    let (library, mut context) = (Library::get()?, null_mut());
    config::check()?;
    // SAFETY: the function takes only a reference.
    if unsafe { (library.krb5_init_context)(&mut context) } != 0 {
        return Err("Kerberos cannot parse krb5.conf, or read a file that it includes".to_owned().into());
    }
    let result = call(library, context);
    // SAFETY: no caller keeps the context.
    unsafe { (library.krb5_free_context)(context) };
    Ok(result)
}
