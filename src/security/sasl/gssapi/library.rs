//! Safe wrappers for MIT Kerberos, which is loaded on first use and never unloaded. Any call may block.
//!
//! The unsafe code rests on these rules, from RFC 2744 and MIT's `gssapi_ext.h` and `krb5.h`:
//! - `Library` declares each function as the headers do. A reference stands for a pointer that is used only during the
//!   call, and `None` for a null pointer.
//! - An `Input` is only read. An `Output` or `Handle` starts as null, has one owner, and is released once, on drop.
//! - A handle may move between threads, but is not used by two at once.

#![expect(unsafe_code, reason = "calls into a C library")]

use std::ffi::{CStr, CString, c_char, c_int, c_void};
use std::marker::PhantomData;
use std::ptr::null_mut;
use std::sync::LazyLock;
use std::time::Duration;
use std::{env, fs, slice};

use crate::sasl::{Failure, java_property};

const FILE: &str = "libgssapi_krb5.so.2";
pub(super) const CONFIG_PROPERTY: &str = "java.security.krb5.conf";
pub(super) const CONFIG_VARIABLE: &str = "KRB5_CONFIG";

const KERBEROS: Oid = Oid::new(b"\x2a\x86\x48\x86\xf7\x12\x01\x02\x02");
const PRINCIPAL_NAME: Oid = Oid::new(b"\x2a\x86\x48\x86\xf7\x12\x01\x02\x02\x01");
const SERVICE_NAME: Oid = Oid::new(b"\x2a\x86\x48\x86\xf7\x12\x01\x02\x01\x04");
const CONTINUE_NEEDED: u32 = 1;
const ERROR_BITS: u32 = 0xffff_0000;
const MUTUAL: u32 = 2;
const SEQUENCE: u32 = 8;
const INTEGRITY: u32 = 32;
const INDEFINITE: u32 = u32::MAX;
/// The Kerberos error codes treated as temporary: service unavailable, replay (which fast clients cause by accident),
/// KDC unreachable, and KDC name not resolved.
const TEMPORARY: [i32; 4] = [-1_765_328_355, -1_765_328_350, -1_765_328_228, -1_765_328_164];

type Raw = *mut c_void;
type Release = unsafe extern "C" fn(&mut u32, &mut Raw) -> u32;
/// The type of an optional C parameter for which null is always passed.
type Unused = Option<&'static c_void>;

#[repr(C)]
struct Oid(u32, *const u8);

impl Oid {
    #[expect(clippy::cast_possible_truncation, reason = "the identifiers are short constants")]
    const fn new(der: &'static [u8]) -> Self {
        Self(der.len() as u32, der.as_ptr())
    }
}

#[repr(C)]
struct OidSet<'a>(usize, &'a Oid);

/// A GSSAPI credential store (`gss_key_value_set_desc`): a count and a pointer to that many key-value pairs.
#[repr(C)]
struct Store(u32, *const [*const c_char; 2]);

#[repr(C)]
struct Input<'a>(usize, *const u8, PhantomData<&'a [u8]>);

fn input(bytes: &[u8]) -> Input<'_> {
    Input(bytes.len(), bytes.as_ptr(), PhantomData)
}

#[repr(C)]
#[derive(Default)]
struct Output(usize, *mut u8);

impl Output {
    fn to_vec(&self) -> Vec<u8> {
        // SAFETY: the library set the length and the pointer together.
        if self.1.is_null() {
            Vec::new()
        } else {
            unsafe { slice::from_raw_parts(self.1, self.0) }.to_vec()
        }
    }
}

impl Drop for Output {
    fn drop(&mut self) {
        if let Ok(library) = Library::get() {
            // SAFETY: the buffer is empty or was allocated by the library.
            unsafe { (library.gss_release_buffer)(&mut 0, self) };
        }
    }
}

/// An owned GSSAPI name or credential handle, with the function that releases it.
struct Handle(Raw, Release);

impl Drop for Handle {
    fn drop(&mut self) {
        if !self.0.is_null() {
            // SAFETY: this is the only owner.
            unsafe { (self.1)(&mut 0, &mut self.0) };
        }
    }
}

macro_rules! functions {
    ($($name:ident($($parameter:ty),*) $(-> $result:ty)?;)*) => {
        pub(super) struct Library {
            $($name: unsafe extern "C" fn($($parameter),*) $(-> $result)?,)*
            _loaded: libloading::Library,
        }

        fn open(file: &str) -> Result<Library, libloading::Error> {
            // SAFETY: the library's initialisers have no preconditions, and it stays loaded with its functions.
            unsafe {
                let loaded = libloading::Library::new(file)?;
                Ok(Library { $($name: *loaded.get(stringify!($name))?,)* _loaded: loaded })
            }
        }
    };
}

// The krb5 functions are found in libkrb5, on which the library depends.
functions! {
    gss_import_name(&mut u32, &Input<'_>, &Oid, &mut Raw) -> u32;
    gss_display_name(&mut u32, Raw, &mut Output, Unused) -> u32;
    gss_display_status(&mut u32, u32, c_int, Unused, &mut u32, &mut Output) -> u32;
    gss_acquire_cred_from(&mut u32, Raw, u32, &OidSet<'_>, Usage, Option<&Store>, &mut Raw, Unused, &mut u32) -> u32;
    gss_init_sec_context(
        &mut u32, Raw, &mut Raw, Raw, &Oid, u32, u32, Unused, &Input<'_>, Unused, &mut Output, Unused, Unused
    ) -> u32;
    gss_accept_sec_context(
        &mut u32, &mut Raw, Raw, &Input<'_>, Unused, &mut Raw, Unused, &mut Output, Unused, Unused, Unused
    ) -> u32;
    gss_wrap(&mut u32, Raw, c_int, u32, &Input<'_>, Unused, &mut Output) -> u32;
    gss_unwrap(&mut u32, Raw, &Input<'_>, &mut Output, Unused, Unused) -> u32;
    gss_delete_sec_context(&mut u32, &mut Raw, Unused) -> u32;
    gss_release_buffer(&mut u32, &mut Output) -> u32;
    gss_release_cred(&mut u32, &mut Raw) -> u32;
    gss_release_name(&mut u32, &mut Raw) -> u32;
    krb5_init_context(&mut Raw) -> i32;
    krb5_free_context(Raw);
    krb5_get_default_realm(Raw, &mut *mut c_char) -> i32;
    krb5_free_default_realm(Raw, *mut c_char);
    krb5_cc_resolve(Raw, *const c_char, &mut Raw) -> i32;
    krb5_cc_destroy(Raw, Raw) -> i32;
}

fn load(file: &str) -> Result<Library, String> {
    open(file).map_err(|error| {
        let cause = std::error::Error::source(&error).unwrap_or(&error);
        format!(
            "GSSAPI needs the MIT Kerberos library, which cannot be loaded ({cause}); install \
             libgssapi-krb5-2 (Debian, Ubuntu) or krb5-libs (Red Hat)"
        )
    })
}

#[repr(C)]
#[derive(Clone, Copy)]
pub(super) enum Usage {
    Initiate = 1,
    Accept = 2,
}

pub(super) struct Credential {
    library: &'static Library,
    handle: Handle,
    pub(super) lifetime: Duration,
}

impl Library {
    pub(super) fn get() -> Result<&'static Self, String> {
        static LIBRARY: LazyLock<Result<Library, String>> = LazyLock::new(|| load(FILE));
        LIBRARY.as_ref().map_err(String::clone)
    }

    /// Acquires a credential from `store`, whose keys may be `keytab`, `client_keytab` and `ccache`. With a client
    /// keytab, this contacts the KDC.
    pub(super) fn acquire(
        &'static self,
        usage: Usage,
        principal: Option<&str>,
        store: &[(&CStr, &CStr)],
    ) -> Result<Credential, Failure> {
        let name = principal.map(|name| self.import(name, &PRINCIPAL_NAME)).transpose()?;
        let pairs: Vec<_> =
            store.iter().map(|(key, value)| [key.as_ptr(), value.as_ptr()]).collect();
        let store = Store(pairs.len().try_into().expect("a few entries"), pairs.as_ptr());
        let (mut handle, mut seconds) = (Handle(null_mut(), self.gss_release_cred), 0);
        // SAFETY: `name`, `pairs` and their strings outlive the call.
        self.call(|minor| unsafe {
            (self.gss_acquire_cred_from)(
                minor,
                name.as_ref().map_or(null_mut(), |name| name.0),
                INDEFINITE,
                &OidSet(1, &KERBEROS),
                usage,
                (store.0 > 0).then_some(&store),
                &mut handle.0,
                None,
                &mut seconds,
            )
        })?;
        Ok(Credential { library: self, handle, lifetime: Duration::from_secs(seconds.into()) })
    }

    /// Returns the default realm from krb5.conf, if set. Fails if krb5.conf is invalid.
    pub(super) fn default_realm(&self) -> Result<Option<String>, String> {
        // SAFETY: on success `realm` is a C string, which is copied before it is freed.
        self.with_krb5(|context| unsafe {
            let mut realm = null_mut();
            ((self.krb5_get_default_realm)(context, &mut realm) == 0).then(|| {
                let copy = CStr::from_ptr(realm).to_string_lossy().into_owned();
                (self.krb5_free_default_realm)(context, realm);
                copy
            })
        })
    }

    pub(super) fn destroy_cache(&self, name: &CStr) {
        // SAFETY: destroying a cache also closes its handle.
        let _ = self.with_krb5(|context| unsafe {
            let mut cache = null_mut();
            if (self.krb5_cc_resolve)(context, name.as_ptr(), &mut cache) == 0 {
                (self.krb5_cc_destroy)(context, cache);
            }
        });
    }

    fn with_krb5<T>(&self, work: impl FnOnce(Raw) -> T) -> Result<T, String> {
        let mut context = null_mut();
        // SAFETY: the call only writes `context`.
        if unsafe { (self.krb5_init_context)(&mut context) } != 0 {
            let path = env::var(CONFIG_VARIABLE).unwrap_or_else(|_| "/etc/krb5.conf".to_owned());
            return Err(format!("the Kerberos configuration {path} is invalid or unreadable"));
        }
        let result = work(context);
        // SAFETY: no caller keeps the context.
        unsafe { (self.krb5_free_context)(context) };
        Ok(result)
    }

    fn import(&self, text: &str, kind: &Oid) -> Result<Handle, Failure> {
        let text = CString::new(text).map_err(|_| Failure::denied("a name contains a NUL byte"))?;
        let (text, mut name) = (input(text.as_bytes()), Handle(null_mut(), self.gss_release_name));
        // SAFETY: the library copies the text.
        self.call(|minor| unsafe { (self.gss_import_name)(minor, &text, kind, &mut name.0) })?;
        Ok(name)
    }

    /// Runs a GSSAPI function and returns true if the operation is complete, or false if it needs another step. Error
    /// details are thread-local, so they are read immediately.
    fn call(&self, function: impl FnOnce(&mut u32) -> u32) -> Result<bool, Failure> {
        let mut minor = 0;
        let major = function(&mut minor);
        if major & ERROR_BITS == 0 {
            return Ok(major & CONTINUE_NEEDED == 0);
        }
        let is_errno = (1..1000).contains(&minor);
        // The library replaces a minor code of 0 by a number from 100000 up, whose text is "Success".
        let (code, kind) =
            if matches!(minor, 0 | 100_000..200_000) { (major, 1) } else { (minor, 2) };
        let mut text = Output::default();
        // SAFETY: any code is valid input.
        unsafe { (self.gss_display_status)(&mut 0, code, kind, None, &mut 0, &mut text) };
        // The text may quote names from an unauthenticated ticket.
        let text = String::from_utf8_lossy(&text.to_vec()).replace(char::is_control, " ");
        let is_temporary = is_errno || TEMPORARY.contains(&minor.cast_signed());
        Err(Failure { is_temporary, ..Failure::denied(text.chars().take(500).collect::<String>()) })
    }
}

/// The GSSAPI security context of a client or server. The library rejects calls that are invalid in
/// the context's state.
pub(super) struct Context {
    raw: Raw,
    credential: Credential,
}

// SAFETY: MIT's handles are not bound to a thread, and every method takes `&mut self`.
unsafe impl Send for Context {}

impl Context {
    pub(super) fn new(credential: Credential) -> Self {
        Self { raw: null_mut(), credential }
    }

    /// Verifies a client's first token. Returns the client's principal and the reply token, which is empty without
    /// mutual authentication.
    pub(super) fn accept(&mut self, token: &[u8]) -> Result<(String, Vec<u8>), Failure> {
        let Credential { library, handle, .. } = &self.credential;
        let mut client = Handle(null_mut(), library.gss_release_name);
        let (mut reply, mut name) = (Output::default(), Output::default());
        // SAFETY: the handles are live or null, and the outputs are empty.
        let is_complete = library.call(|minor| unsafe {
            (library.gss_accept_sec_context)(
                minor,
                &mut self.raw,
                handle.0,
                &input(token),
                None,
                &mut client.0,
                None,
                &mut reply,
                None,
                None,
                None,
            )
        })?;
        if !is_complete {
            return Err(Failure::denied("the first message is not a Kerberos service ticket"));
        }
        // SAFETY: a complete context has set `client`.
        library.call(|minor| unsafe {
            (library.gss_display_name)(minor, client.0, &mut name, None)
        })?;
        let name = String::from_utf8(name.to_vec());
        Ok((name.map_err(|_| Failure::denied("the principal is not UTF-8"))?, reply.to_vec()))
    }

    /// Performs one client step of mutual authentication with `service`, given as `service@host`. Returns whether the
    /// context is complete, and the next token to send.
    pub(super) fn initiate(
        &mut self,
        service: &str,
        token: &[u8],
    ) -> Result<(bool, Vec<u8>), Failure> {
        let Credential { library, handle, .. } = &self.credential;
        let (target, mut next) = (library.import(service, &SERVICE_NAME)?, Output::default());
        // SAFETY: the handles are live or null, and the output is empty.
        let is_complete = library.call(|minor| unsafe {
            (library.gss_init_sec_context)(
                minor,
                handle.0,
                &mut self.raw,
                target.0,
                &KERBEROS,
                MUTUAL | SEQUENCE | INTEGRITY,
                0,
                None,
                &input(token),
                None,
                &mut next,
                None,
                None,
            )
        })?;
        Ok((is_complete, next.to_vec()))
    }

    /// Protects the integrity of a message, without encrypting it.
    pub(super) fn seal(&mut self, message: &[u8]) -> Result<Vec<u8>, Failure> {
        let (library, mut token) = (self.credential.library, Output::default());
        // SAFETY: the context is live or null, and the output is empty.
        library.call(|minor| unsafe {
            (library.gss_wrap)(minor, self.raw, 0, 0, &input(message), None, &mut token)
        })?;
        Ok(token.to_vec())
    }

    pub(super) fn unseal(&mut self, token: &[u8]) -> Result<Vec<u8>, Failure> {
        let (library, mut message) = (self.credential.library, Output::default());
        // MIT rotates some tokens in place, so it gets a copy that it may write.
        let mut copy = token.to_vec();
        let token = Input(copy.len(), copy.as_mut_ptr(), PhantomData);
        // SAFETY: the context is live or null, `copy` outlives the call, and the output is empty.
        library.call(|minor| unsafe {
            (library.gss_unwrap)(minor, self.raw, &token, &mut message, None, None)
        })?;
        Ok(message.to_vec())
    }
}

impl Drop for Context {
    fn drop(&mut self) {
        if !self.raw.is_null() {
            // SAFETY: this is the only owner.
            unsafe {
                (self.credential.library.gss_delete_sec_context)(&mut 0, &mut self.raw, None)
            };
        }
    }
}

/// Passes `-Djava.security.krb5.conf` on to the library, which reads only the environment. Does nothing once the
/// process has a second thread.
pub fn export_krb5_config() {
    if let Some(path) = java_property(CONFIG_PROPERTY)
        && fs::read_dir("/proc/self/task").is_ok_and(|threads| threads.count() == 1)
    {
        // SAFETY: no other thread exists that could read the environment.
        unsafe { env::set_var(CONFIG_VARIABLE, path) };
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_missing_library_names_its_package() {
        let error = super::load("libkontiki-absent.so").err().unwrap();
        assert!(
            error.contains("libkontiki-absent.so") && error.contains("libgssapi-krb5-2"),
            "{error}"
        );
    }
}
