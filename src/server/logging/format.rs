//! The two formats of a log line, text and JSON.

use std::fmt;
use std::str::FromStr;

use tracing::{Event, Level, Subscriber};
use tracing_subscriber::Layer;
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields, MakeWriter};
use tracing_subscriber::registry::LookupSpan;

/// The format of log lines, as set by `logging.format`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Format {
    #[default]
    Text,
    Json,
}

impl FromStr for Format {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text.to_ascii_lowercase().as_str() {
            "text" => Ok(Self::Text),
            "json" => Ok(Self::Json),
            _ => Err("expected text or json"),
        }
    }
}

impl Format {
    pub(super) fn layer<S, W>(self, writer: W, colours: bool) -> Box<dyn Layer<S> + Send + Sync>
    where
        S: Subscriber + for<'a> LookupSpan<'a>,
        W: for<'a> MakeWriter<'a> + Send + Sync + 'static,
    {
        // Internal errors would go to standard error too, by a call that panics when that is closed.
        let layer = tracing_subscriber::fmt::layer().with_writer(writer).log_internal_errors(false);
        match self {
            Self::Text => layer
                .with_ansi(colours)
                .map_event_format(|inner| Demoting { inner, error: "ERROR", warning: " WARN" })
                .boxed(),
            Self::Json => layer
                .json()
                .map_event_format(|inner| Demoting { inner, error: "ERROR", warning: "WARN" })
                .boxed(),
        }
    }
}

/// An event formatter that prints errors from the `log` crate as warnings. ERROR means that an operator must act,
/// which a library cannot know; the node itself reports the failures that matter.
struct Demoting<F> {
    inner: F,
    /// The text of the ERROR level in a formatted line. Only the timestamp precedes it, so its first occurrence is
    /// the level.
    error: &'static str,
    warning: &'static str,
}

impl<S, N, F> FormatEvent<S, N> for Demoting<F>
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
    F: FormatEvent<S, N>,
{
    fn format_event(
        &self,
        context: &FmtContext<'_, S, N>,
        mut writer: Writer<'_>,
        event: &Event<'_>,
    ) -> fmt::Result {
        let metadata = event.metadata();
        if (metadata.target(), *metadata.level()) != ("log", Level::ERROR) {
            return self.inner.format_event(context, writer, event);
        }
        let mut line = String::new();
        self.inner.format_event(context, Writer::new(&mut line), event)?;
        writer.write_str(&line.replacen(self.error, self.warning, 1))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::Value;
    use tracing::error;
    use tracing_subscriber::layer::SubscriberExt;

    use super::*;

    const GROUP: &str = "g\x1b[31m\n\"";

    fn lines(format: Format) -> Vec<String> {
        let file = tempfile::NamedTempFile::new().unwrap();
        let layer = format.layer(file.reopen().unwrap(), false);
        tracing::subscriber::with_default(tracing_subscriber::registry().with(layer), || {
            error!(group = GROUP, "own");
            error!(target: "log", "ERROR of a library");
        });
        std::fs::read_to_string(file.path()).unwrap().lines().map(str::to_owned).collect()
    }

    #[test]
    fn text_escapes_values_and_demotes_errors_of_libraries() {
        let [own, foreign] = &lines(Format::Text)[..] else { panic!("two lines") };
        assert!(own.contains(" ERROR ") && own.ends_with(r#"group="g\u{1b}[31m\n\"""#), "{own}");
        assert!(foreign.ends_with("  WARN log: ERROR of a library"), "{foreign}");
    }

    #[test]
    fn json_keeps_values_and_demotes_errors_of_libraries() {
        let events: Vec<Value> =
            lines(Format::Json).iter().map(|line| serde_json::from_str(line).unwrap()).collect();
        assert_eq!([&events[0]["level"], &events[1]["level"]], ["ERROR", "WARN"]);
        assert_eq!(events[0]["fields"]["group"], GROUP);
        assert_eq!(events[1]["fields"]["message"], "ERROR of a library");
    }
}
