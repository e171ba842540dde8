//! Reads a new password from the terminal, standard input or a file, but never from an argument, which would
//! show in the process list.

use std::fs::File;
use std::io::{self, IsTerminal, Read};
use std::path::{Path, PathBuf};

use clap::Args;

use super::error::Failure;
use super::output::warn;
use crate::metadata::security::SecretBytes;
use crate::types::text_file::decode;

const INPUT_SIZE_MAX: u64 = 4096;

#[derive(Debug, Args)]
pub(super) struct PasswordSource {
    /// Read the password from standard input instead of asking for it
    #[arg(long, conflicts_with = "password_file")]
    password_stdin: bool,
    /// Read the password from a file of one line
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,
}

impl PasswordSource {
    pub(super) fn read(&self) -> Result<SecretBytes, Failure> {
        let (source, text) = match &self.password_file {
            Some(path) => (path.display().to_string(), File::open(path).and_then(read_text)),
            None if io::stdin().is_terminal() => ("the terminal".to_owned(), prompt()),
            None if self.password_stdin => ("standard input".to_owned(), read_text(io::stdin())),
            None => {
                return Err(Failure::usage(
                    "cannot ask for a password without a terminal; use --password-stdin or --password-file",
                ));
            }
        };
        text.and_then(|text| only_line(&text)).map_err(|error| {
            Failure::usage(format!("cannot read a password from {source}: {error}"))
        })
    }
}

pub(super) fn from_file(path: &Path) -> io::Result<SecretBytes> {
    only_line(&read_text(File::open(path)?)?)
}

fn prompt() -> io::Result<String> {
    let password = rpassword::prompt_password("Password: ")?;
    if password != rpassword::prompt_password("Repeat the password: ")? {
        return Err(io::Error::other("the two entries differ"));
    }
    Ok(password)
}

fn read_text(input: impl Read) -> io::Result<String> {
    let mut bytes = Vec::new();
    if input.take(INPUT_SIZE_MAX + 1).read_to_end(&mut bytes)? as u64 > INPUT_SIZE_MAX {
        return Err(io::Error::other(format!("it is longer than {INPUT_SIZE_MAX} bytes")));
    }
    decode(&bytes).map(String::from).map_err(io::Error::other)
}

/// Extracts the password from text with exactly one non-blank line. Line endings are dropped; spaces in the line
/// are part of the password.
pub(super) fn only_line(text: &str) -> io::Result<SecretBytes> {
    let mut lines = text.split(['\r', '\n']).filter(|line| !line.trim().is_empty());
    let line = lines.next().ok_or_else(|| io::Error::other("it is empty"))?;
    if lines.next().is_some() || line.contains(char::is_control) {
        return Err(io::Error::other("it has more than one line, or a control character"));
    }
    if line.trim() != line {
        warn(["the password starts or ends with a space, which is part of it"]);
    }
    Ok(SecretBytes::new(line))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn encodings_and_line_endings_do_not_change_the_password() {
        let read = |bytes: &[u8]| read_text(bytes).and_then(|text| only_line(&text)).ok();
        let utf16: Vec<_> = "\u{feff} pä \r\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
        for input in [" pä ".as_bytes(), "\u{feff} pä \r\n \r\n".as_bytes(), &utf16] {
            assert_eq!(read(input), Some(SecretBytes::new(" pä ")), "{input:?}");
        }
        for input in [&b""[..], b" \n", b"one\ntwo\n", b"abc\0", b"p\xe4", &[b'x'; 5000]] {
            assert_eq!(read(input), None, "{input:?}");
        }
    }
}
