//! The keys of a service, and the tickets of a client.

use std::{
    ffi::{CStr, CString, c_int},
    ptr::null_mut,
    sync::LazyLock,
};

use crate::{
    error::{Error, check},
    krb5::MemoryCache,
    library::{Handle, KERBEROS, Library, OidSet, Store},
    memory_file::MemoryFile,
    name::Name,
};

const GSS_C_INITIATE: c_int = 1;
const GSS_C_ACCEPT: c_int = 2;
const GSS_C_INDEFINITE: u32 = u32::MAX;

/// In memory, as Java has it. The default is in `/var/tmp`, which may be read-only or full.
static REPLAY_CACHE: LazyLock<Option<MemoryFile>> = LazyLock::new(|| MemoryFile::new(&[]).ok());

/// Valid only for Kerberos, so a peer cannot select another mechanism of the library.
pub struct Credential {
    pub(crate) library: &'static Library,
    pub(crate) handle: Handle,
    cache: Option<MemoryCache>,
    keytab: Option<MemoryFile>,
}

// SAFETY: a credential belongs to no thread, and the library locks it during each use.
unsafe impl Send for Credential {}
unsafe impl Sync for Credential {}

impl Credential {
    /// Accepts the tickets that any key in the content of a keytab decrypts, under any name and version. Needs no KDC.
    pub fn of_service(keytab: &[u8]) -> Result<Self, Error> {
        let keytab = MemoryFile::new(keytab)?;
        let replay_cache = REPLAY_CACHE.as_ref().map(|file| format!("file2:{}", file.path));
        let mut store = vec![(c"keytab", keytab.path.as_str())];
        store.extend(replay_cache.as_deref().map(|name| (c"rcache", name)));
        let mut credential = Self::acquire(None, GSS_C_ACCEPT, &store)?;
        credential.keytab = Some(keytab);
        Ok(credential)
    }

    /// Requests a ticket-granting ticket from the KDC, and keeps all tickets in memory.
    pub fn of_keytab(principal: &Name, keytab: &[u8]) -> Result<Self, Error> {
        let (keytab, cache) = (MemoryFile::new(keytab)?, MemoryCache::new());
        let store = [(c"client_keytab", keytab.path.as_str()), (c"ccache", cache.name.as_str())];
        let mut credential = Self::acquire(Some(principal), GSS_C_INITIATE, &store)?;
        (credential.cache, credential.keytab) = (Some(cache), Some(keytab));
        Ok(credential)
    }

    /// Uses the tickets of `kinit`, in the named cache or else in the default one.
    pub fn of_cache(principal: Option<&Name>, cache: Option<&str>) -> Result<Self, Error> {
        Self::acquire(principal, GSS_C_INITIATE, cache.map(|name| (c"ccache", name)).as_slice())
    }

    fn acquire(principal: Option<&Name>, usage: c_int, store: &[(&CStr, &str)]) -> Result<Self, Error> {
        let library = Library::get()?;
        let values = store
            .iter()
            .map(|(_, value)| CString::new(*value).map_err(|_| format!("the path {value:?} is invalid")))
            .collect::<Result<Vec<_>, _>>()?;
        let pairs: Vec<_> =
            store.iter().zip(&values).map(|((key, _), value)| [key.as_ptr(), value.as_ptr()]).collect();
        let mut credential = Self { library, handle: null_mut(), cache: None, keytab: None };
        // SAFETY: the name, the pairs and their strings outlive the call, and the library copies them.
        check(library, |minor| unsafe {
            (library.gss_acquire_cred_from)(
                minor,
                principal.map_or(null_mut(), |name| name.handle),
                GSS_C_INDEFINITE,
                &OidSet(1, KERBEROS),
                usage,
                &Store(pairs.len() as u32, pairs.as_ptr()),
                &mut credential.handle,
                null_mut(),
                null_mut(),
            )
        })?;
        Ok(credential)
    }
}

impl Drop for Credential {
    fn drop(&mut self) {
        // SAFETY: this value owns the handle, and the library ignores null.
        unsafe { (self.library.gss_release_cred)(&mut 0, &mut self.handle) };
    }
}
