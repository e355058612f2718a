//! Lets a command finish its report and undo its changes after Ctrl-C, SIGTERM or a closed terminal.

use std::{fs, io, sync::LazyLock};

use tokio::signal::{
    ctrl_c,
    unix::{SignalKind, signal},
};
use tokio_util::sync::CancellationToken;

use crate::{CommandError, output};

static INTERRUPT: LazyLock<CancellationToken> = LazyLock::new(CancellationToken::new);

/// Makes the signals cancel [`token`] instead of ending the process. Another Ctrl-C still ends it.
pub(crate) fn listen() -> io::Result<()> {
    let hangup = (!ignores_hangup()).then(SignalKind::hangup);
    for kind in [SignalKind::interrupt(), SignalKind::terminate()].into_iter().chain(hangup) {
        let mut signal = signal(kind)?;
        tokio::spawn(async move {
            signal.recv().await;
            INTERRUPT.cancel();
        });
    }
    tokio::spawn(async {
        INTERRUPT.cancelled().await;
        output::note("stopping; press Ctrl-C again to quit at once");
        // `timeout` sends its signal twice: to the process and to its group.
        tokio::time::sleep(std::time::Duration::from_millis(200)).await;
        if ctrl_c().await.is_ok() {
            std::process::exit(130);
        }
    });
    Ok(())
}

/// Returns whether the process runs under `nohup`.
fn ignores_hangup() -> bool {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let mask = status.lines().find_map(|line| u64::from_str_radix(line.strip_prefix("SigIgn:")?.trim(), 16).ok());
    mask.is_some_and(|mask| mask & 1 == 1)
}

pub(crate) fn token() -> CancellationToken {
    INTERRUPT.clone()
}

/// Runs a future until it completes or the command is interrupted.
pub(crate) async fn until_interrupted<T>(work: impl Future<Output = T>) -> Result<T, CommandError> {
    INTERRUPT.run_until_cancelled(work).await.ok_or(CommandError::Interrupted)
}
