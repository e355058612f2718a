//! Shell completion. The shell calls this program for candidates, so that they can come from the running shop.

use std::{collections::BTreeSet, env, io, path::PathBuf, time::Duration};

use clap::CommandFactory as _;
use clap_complete::{ArgValueCandidates, CompleteEnv, CompletionCandidate, Shell, env::Shells};
use coordination::settings::Control;

use crate::{cli::Cli, commands::status, shop_options::CoordinatorOptions};

/// Set by the shell when it asks for candidates.
const VARIABLE: &str = "PLUMBLINE_COMPLETE";
const TIMEOUT: Duration = Duration::from_secs(3);

/// Prints the candidates and exits, if the shell is asking for them.
pub(crate) fn answer_shell() {
    CompleteEnv::with_factory(Cli::command).var(VARIABLE).complete();
}

pub(crate) fn print_script(shell: Shell) -> io::Result<()> {
    let shells = Shells::builtins();
    let completer = shells.completer(&shell.to_string()).ok_or(io::ErrorKind::Unsupported)?;
    completer.write_registration(
        VARIABLE,
        "plumbline",
        "plumbline",
        &env::current_exe()?.to_string_lossy(),
        &mut io::stdout().lock(),
    )
}

/// Completes parts, with and without the numbers of their instances.
pub(crate) fn parts() -> ArgValueCandidates {
    ArgValueCandidates::new(|| {
        candidates(async {
            let names =
                status::shop_status(&data_dir()).await.ok()?.parts.into_iter().map(|status| status.part.to_string());
            Some(names.flat_map(|name| [name.split('#').take(1).collect(), name]).collect())
        })
    })
}

pub(crate) fn settings() -> ArgValueCandidates {
    ArgValueCandidates::new(|| {
        candidates(async {
            let cluster = CoordinatorOptions::from_environment()?.cluster(&data_dir()).await.ok()?;
            Some(
                Control::new(&cluster)
                    .definitions()
                    .await
                    .ok()?
                    .iter()
                    .map(|setting| setting.name.to_string())
                    .collect(),
            )
        })
    })
}

fn candidates(names: impl Future<Output = Option<BTreeSet<String>>>) -> Vec<CompletionCandidate> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().ok();
    let names =
        runtime.and_then(|runtime| runtime.block_on(async { tokio::time::timeout(TIMEOUT, names).await.ok()? }));
    names.into_iter().flatten().map(CompletionCandidate::new).collect()
}

/// Returns the data folder of the incomplete command line.
fn data_dir() -> PathBuf {
    let given = env::args_os().skip_while(|argument| argument != "--data-dir").nth(1);
    given.or_else(|| env::var_os("PLUMBLINE_DATA_DIR")).map_or_else(local::data_folder::data_dir, PathBuf::from)
}
