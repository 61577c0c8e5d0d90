//! The security context of one login.

use std::{ptr::null_mut, time::Duration};

use crate::{
    credential::Credential,
    error::{Error, check},
    library::{Handle, Input, KERBEROS, Library, Output},
    name::Name,
};

const GSS_S_CONTINUE_NEEDED: u32 = 1;
/// `GSS_C_MUTUAL_FLAG`, `GSS_C_SEQUENCE_FLAG` and `GSS_C_INTEG_FLAG`. The ticket is not delegated.
const FLAGS: u32 = 2 | 8 | 32;

pub struct Context {
    library: &'static Library,
    handle: Handle,
    seconds: u32,
}

// SAFETY: a context belongs to no thread. It is not `Sync`, because the library does not lock it.
unsafe impl Send for Context {}

impl Context {
    /// Returns the first token of a client. Requests a ticket for `service` from the KDC, unless the credential has one.
    pub fn initiate(credential: &Credential, service: &Name) -> Result<(Self, Vec<u8>), Error> {
        let mut context = Self::none(credential.library);
        context.step(credential, service, &[]).map(|token| (context, token))
    }

    /// Verifies the response to [`Context::initiate`], which proves that the peer has the key of the service.
    pub fn complete(&mut self, credential: &Credential, service: &Name, token: &[u8]) -> Result<(), Error> {
        self.step(credential, service, token).map(drop)
    }

    /// Verifies the first token of a client. The response is empty unless the client requests mutual authentication.
    pub fn accept(credential: &Credential, token: &[u8]) -> Result<(Self, Vec<u8>), Error> {
        let (library, mut response) = (credential.library, Output::new());
        let mut context = Self::none(library);
        // SAFETY: the credential and the token outlive the call, and the context keeps neither.
        check(library, |minor| unsafe {
            (library.gss_accept_sec_context)(
                minor,
                &mut context.handle,
                credential.handle,
                &Input::new(token),
                null_mut(),
                null_mut(),
                null_mut(),
                &mut response,
                null_mut(),
                &mut context.seconds,
                null_mut(),
            )
        })?;
        Ok((context, response.to_vec()))
    }

    /// The time for which the ticket was still valid at the last step.
    #[must_use]
    pub fn lifetime(&self) -> Duration {
        // The library subtracts signed times.
        Duration::from_secs(self.seconds.cast_signed().try_into().unwrap_or(0))
    }

    /// Returns the principal of the client.
    pub fn client(&self) -> Result<String, Error> {
        let mut client = Name::none(self.library);
        // SAFETY: the handle is a context, and the name is a copy.
        check(self.library, |minor| unsafe {
            (self.library.gss_inquire_context)(
                minor,
                self.handle,
                &mut client.handle,
                null_mut(),
                null_mut(),
                null_mut(),
                null_mut(),
                null_mut(),
                null_mut(),
            )
        })?;
        client.text()
    }

    /// Wraps a message in a token with a checksum, without encryption.
    pub fn sign(&mut self, message: &[u8]) -> Result<Vec<u8>, Error> {
        let mut token = Output::new();
        // SAFETY: the handle is a context, or null after a failure, which the library rejects.
        check(self.library, |minor| unsafe {
            (self.library.gss_wrap)(minor, self.handle, 0, 0, &Input::new(message), null_mut(), &mut token)
        })?;
        Ok(token.to_vec())
    }

    /// Returns the message in a token of the peer.
    pub fn verify(&mut self, token: &[u8]) -> Result<Vec<u8>, Error> {
        let (mut copy, mut message) = (token.to_vec(), Output::new());
        let token = Input::writable(&mut copy);
        // SAFETY: as in `sign`. The library rotates and overwrites the token in place, so it gets a copy.
        check(self.library, |minor| unsafe {
            (self.library.gss_unwrap)(minor, self.handle, &token, &mut message, null_mut(), null_mut())
        })?;
        Ok(message.to_vec())
    }

    fn none(library: &'static Library) -> Self {
        Self { library, handle: null_mut(), seconds: 0 }
    }

    fn step(&mut self, credential: &Credential, service: &Name, input: &[u8]) -> Result<Vec<u8>, Error> {
        let (is_first, mut output) = (self.handle.is_null(), Output::new());
        check(self.library, |minor| {
            // SAFETY: the credential, the name and the input outlive the call, and the context keeps none of them.
            let major = unsafe {
                (self.library.gss_init_sec_context)(
                    minor,
                    credential.handle,
                    &mut self.handle,
                    service.handle,
                    KERBEROS,
                    FLAGS,
                    0,
                    null_mut(),
                    &Input::new(input),
                    null_mut(),
                    &mut output,
                    null_mut(),
                    &mut self.seconds,
                )
            };
            if is_first { major & !GSS_S_CONTINUE_NEEDED } else { major }
        })?;
        Ok(output.to_vec())
    }
}

impl Drop for Context {
    fn drop(&mut self) {
        // SAFETY: this value owns the handle, and the library rejects null.
        unsafe { (self.library.gss_delete_sec_context)(&mut 0, &mut self.handle, null_mut()) };
    }
}
