//! The types and functions of `gssapi.h`, `gssapi_ext.h` and `krb5.h` that this crate uses.

use std::{
    ffi::{c_char, c_int, c_void},
    marker::PhantomData,
    ptr, slice,
    sync::OnceLock,
};

use libloading::Library as SharedObject;

const FILE: &str = "libgssapi_krb5.so.2";

static LIBRARY: OnceLock<Library> = OnceLock::new();

/// An object of the library; null for none.
pub(crate) type Handle = *mut c_void;

/// `gss_OID_desc`.
#[repr(C)]
pub(crate) struct Oid(u32, *const u8);

/// 1.2.840.113554.1.2.2, the mechanism Kerberos 5.
pub(crate) const KERBEROS: &Oid = &Oid::new(b"\x2a\x86\x48\x86\xf7\x12\x01\x02\x02");

impl Oid {
    pub(crate) const fn new(der: &'static [u8]) -> Self {
        Self(der.len() as u32, der.as_ptr())
    }
}

/// `gss_OID_set_desc`: the length and the elements.
#[repr(C)]
pub(crate) struct OidSet(pub(crate) usize, pub(crate) *const Oid);

/// `gss_key_value_set_desc`: the length and the pairs.
#[repr(C)]
pub(crate) struct Store(pub(crate) u32, pub(crate) *const [*const c_char; 2]);

/// A `gss_buffer_desc` that the library reads.
#[repr(C)]
pub(crate) struct Input<'a>(usize, *const u8, PhantomData<&'a [u8]>);

impl<'a> Input<'a> {
    pub(crate) fn new(bytes: &'a [u8]) -> Self {
        Self(bytes.len(), bytes.as_ptr(), PhantomData)
    }

    pub(crate) fn writable(bytes: &'a mut [u8]) -> Self {
        Self(bytes.len(), bytes.as_mut_ptr(), PhantomData)
    }
}

/// A `gss_buffer_desc` that the library allocates.
#[repr(C)]
pub(crate) struct Output(usize, *mut u8);

impl Output {
    pub(crate) fn new() -> Self {
        Self(0, ptr::null_mut())
    }

    pub(crate) fn to_vec(&self) -> Vec<u8> {
        // SAFETY: only the library sets the fields, to an allocation and its length.
        if self.1.is_null() { Vec::new() } else { unsafe { slice::from_raw_parts(self.1, self.0) }.to_vec() }
    }
}

impl Drop for Output {
    fn drop(&mut self) {
        if let Some(library) = LIBRARY.get() {
            // SAFETY: the buffer is empty, or an allocation of the library.
            unsafe { (library.gss_release_buffer)(&mut 0, self) };
        }
    }
}

macro_rules! functions {
    ($($name:ident($($parameter:ident: $type:ty),*) $(-> $result:ty)?;)*) => {
        pub(crate) struct Library {
            $(pub(crate) $name: unsafe extern "C" fn($($parameter: $type),*) $(-> $result)?,)*
            _object: SharedObject,
        }

        fn open() -> Result<Library, libloading::Error> {
            // SAFETY: the initializers of the library have no preconditions. The types are those of its headers, which the
            // version in the file name fixes, and the pointers live as long as the object.
            unsafe {
                let object = SharedObject::new(FILE)?;
                Ok(Library { $($name: *object.get(stringify!($name).as_bytes())?,)* _object: object })
            }
        }
    };
}

// An output that is a raw pointer may be null. The loader finds the functions of libkrb5 because the library depends on it.
functions! {
    gss_accept_sec_context(
        minor: &mut u32, context: &mut Handle, credential: Handle, input: &Input<'_>, bindings: Handle, initiator: *mut Handle,
        mechanism: *mut Handle, output: &mut Output, flags: *mut u32, seconds: *mut u32, delegated: *mut Handle
    ) -> u32;
    gss_acquire_cred_from(
        minor: &mut u32, name: Handle, requested_seconds: u32, mechanisms: &OidSet, usage: c_int, store: &Store,
        credential: &mut Handle, actual_mechanisms: *mut Handle, seconds: *mut u32
    ) -> u32;
    gss_canonicalize_name(minor: &mut u32, name: Handle, mechanism: &Oid, canonical: &mut Handle) -> u32;
    gss_delete_sec_context(minor: &mut u32, context: &mut Handle, output: *mut Output) -> u32;
    gss_display_name(minor: &mut u32, name: Handle, text: &mut Output, kind: *mut Handle) -> u32;
    gss_display_status(minor: &mut u32, status: u32, kind: c_int, mechanism: &Oid, position: &mut u32, text: &mut Output) -> u32;
    gss_import_name(minor: &mut u32, text: &Input<'_>, kind: &Oid, name: &mut Handle) -> u32;
    gss_init_sec_context(
        minor: &mut u32, credential: Handle, context: &mut Handle, target: Handle, mechanism: &Oid, requested_flags: u32,
        requested_seconds: u32, bindings: Handle, input: &Input<'_>, actual_mechanism: *mut Handle, output: &mut Output,
        flags: *mut u32, seconds: *mut u32
    ) -> u32;
    gss_inquire_context(
        minor: &mut u32, context: Handle, initiator: &mut Handle, acceptor: *mut Handle, seconds: *mut u32,
        mechanism: *mut Handle, flags: *mut u32, is_initiator: *mut c_int, is_open: *mut c_int
    ) -> u32;
    gss_release_buffer(minor: &mut u32, buffer: &mut Output) -> u32;
    gss_release_cred(minor: &mut u32, credential: &mut Handle) -> u32;
    gss_release_name(minor: &mut u32, name: &mut Handle) -> u32;
    gss_unwrap(
        minor: &mut u32, context: Handle, input: &Input<'_>, output: &mut Output, is_encrypted: *mut c_int, quality: *mut u32
    ) -> u32;
    gss_wrap(
        minor: &mut u32, context: Handle, encrypts: c_int, quality: u32, input: &Input<'_>, is_encrypted: *mut c_int,
        output: &mut Output
    ) -> u32;
    krb5_cc_destroy(context: Handle, cache: Handle) -> i32;
    krb5_cc_resolve(context: Handle, name: *const c_char, cache: &mut Handle) -> i32;
    krb5_free_context(context: Handle);
    krb5_free_default_realm(context: Handle, realm: *mut c_char);
    krb5_free_host_realm(context: Handle, realms: *const *mut c_char) -> i32;
    krb5_get_default_realm(context: Handle, realm: &mut *mut c_char) -> i32;
    krb5_get_host_realm(context: Handle, host: *const c_char, realms: &mut *mut *mut c_char) -> i32;
    krb5_init_context(context: &mut Handle) -> i32;
    krb5_kt_default_name(context: Handle, name: *mut c_char, length: c_int) -> i32;
}

impl Library {
    /// Loads the library, which then stays in the process.
    pub(crate) fn get() -> Result<&'static Self, String> {
        if let Some(library) = LIBRARY.get() {
            return Ok(library);
        }
        if cfg!(target_feature = "crt-static") {
            return Err("a statically linked binary cannot load the Kerberos library: install the Debian packages quorate \
                        and libgssapi-krb5-2, or use the binary for linux-gnu"
                .to_owned());
        }
        let library = open().map_err(|error| {
            let cause = std::error::Error::source(&error).unwrap_or(&error);
            format!("cannot load the Kerberos library: {cause}; install libgssapi-krb5-2 (Debian) or krb5-libs (Red Hat)")
        })?;
        Ok(LIBRARY.get_or_init(|| library))
    }

    pub(crate) fn is_loaded() -> bool {
        LIBRARY.get().is_some()
    }
}
