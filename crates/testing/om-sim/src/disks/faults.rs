//! Servers that die, machines that were replaced, outages, and connections that are abandoned.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use tokio::time::{Instant, sleep};

use super::Run;
use super::guest::{Ending, Failure, Request};

/// The version that fenced guests write. No read may ever return it.
const POISON: u32 = u32::MAX - 1;

impl Run {
    /// Kills the guest's server up to three times, also during a request and during the recovery from the previous kill.
    pub(super) async fn kill_server(&mut self) -> Result<()> {
        let (server, pauses) =
            (Arc::clone(&self.subject().guest.server), [30, 100, 300].map(|it| self.millis(it)));
        let (count, flushes) = (1 + self.rng.below(3), self.rng.below(2) == 0);
        let kills = async {
            for pause in &pauses[..count] {
                sleep(*pause).await;
                server.restart(Ending::Kill).await?;
            }
            Ok(())
        };
        let requests = async {
            self.write().await?;
            if flushes { self.request(Request::Flush).await } else { self.write().await }
        };
        tokio::try_join!(biased; kills, requests).map(drop)
    }

    pub(super) async fn restart_server(&mut self) -> Result<()> {
        self.write().await?;
        self.subject().guest.server.restart(Ending::Shutdown).await?;
        // The guest has no connection now, but still owns the disk, also after a reader has come and gone.
        if self.rng.below(2) == 0 {
            self.inspect().await?;
            self.pause().await?;
        }
        ensure!(
            self.disks.rename(&self.name(), "other", false).await.is_err(),
            "a disk was renamed under its guest"
        );
        Ok(())
    }

    /// The server's machine reboots, or its address moves to the other server. A guest with a token gets an error, or loses nothing.
    pub(super) async fn lose_journal(&mut self) -> Result<()> {
        for _ in 0..self.subjects.len() {
            self.subjects.rotate_left(1);
            if self.subject().guest.token().is_none() {
                self.attach(true).await?;
            }
        }
        self.clear_quota().await?;
        self.write().await?;
        // The journal of an idle guest is suspended, and its next writes resume it.
        if self.rng.below(2) == 0 {
            sleep(Duration::from_secs(9) + self.millis(4_000)).await;
            for _ in 0..self.rng.below(4) {
                self.write().await?;
            }
        }
        let (moves, other) = (self.rng.below(2) == 0, Arc::clone(&self.servers[self.rng.below(2)]));
        let guest = &mut self.subjects[0].guest;
        // The old server may not notice that the connection is gone.
        let _silent = guest.connection.take().filter(|_| self.rng.below(2) == 0);
        if moves {
            guest.server = other
        } else {
            guest.server.restart(Ending::Reboot).await?
        }
        for _ in 0..self.subjects.len() {
            self.subjects.rotate_left(1);
            match self.subject().guest.call(&Request::Flush).await {
                Ok(_) => self.verify().await?,
                Err(Failure::Rejected(..)) => self.attach(true).await?,
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }

    pub(super) async fn wake_fenced(&mut self) -> Result<()> {
        self.rng.shuffle(&mut self.fenced);
        let Some(mut guest) = self.fenced.pop() else { return Ok(()) };
        for _ in 0..2 {
            let is_served = guest.attempt(&Request::Write(0..8, POISON)).await.is_ok()
                && guest.attempt(&Request::Flush).await.is_ok();
            ensure!(!is_served, "the fenced guest of {} has flushed a write", guest.export);
            guest.connection = None;
        }
        Ok(())
    }

    /// Takes the OM or the datanodes down. The guest must wait without an error, even if its server is restarted meanwhile.
    pub(super) async fn outage(&mut self) -> Result<()> {
        let end = Instant::now() + Duration::from_secs([2, 5, 20, 200][self.rng.below(4)]);
        match self.rng.below(2) {
            0 => self.world.cluster.lock().outages.om_down_until = Some(end),
            _ => self.world.cluster.lock().outages.datanodes_down_until = Some(end),
        }
        match self.rng.below(4) {
            0 => self.kill_server().await?,
            1 => self.restart_server().await?,
            _ => self.write().await?,
        }
        self.verify().await?;
        tokio::time::sleep_until(end).await;
        Ok(())
    }

    /// Fills the datanodes. The guest must be able to read, trim and flush its earlier writes without waiting for space. Only a later write waits.
    pub(super) async fn fill_datanodes(&mut self) -> Result<()> {
        self.write().await?;
        let end = Instant::now() + Duration::from_secs(40);
        self.world.cluster.lock().outages.datanodes_full_until = Some(end);
        self.pause().await?;
        match self.rng.below(4) {
            0 => self.subject().guest.server.restart(Ending::Kill).await?,
            1 => self.subject().guest.server.restart(Ending::Shutdown).await?,
            2 => self.attach(true).await?,
            _ => {}
        }
        self.trim().await?;
        self.request(Request::Flush).await?;
        self.verify().await?;
        ensure!(Instant::now() < end, "the guest has waited for space");
        self.write().await?;
        tokio::time::sleep_until(end).await;
        Ok(())
    }

    /// Leaves writes pending on a second connection. The guest closes that connection, repeats the writes in another order, and continues to write.
    pub(super) async fn abandon_connection(&mut self) -> Result<()> {
        self.verify().await?;
        let mut second = self.subject().guest.connect().await?;
        self.world.cluster.lock().outages.om_down_until =
            Some(Instant::now() + Duration::from_secs(5));
        let count = self.subject().history.len();
        let (large, small) =
            (Request::Write(1..count, self.number()), Request::Write(0..1, self.number()));
        for request in [&large, &large, &large, &large, &small] {
            self.subject().history.begin(request);
            second.send(request).await?;
        }
        sleep(self.millis(6_000)).await;
        drop(second);
        for request in [small, Request::Write(0..1, self.number()), Request::Flush, large] {
            let before = self.subject().history.clone();
            let is_flush = matches!(request, Request::Flush);
            self.request(request).await?;
            // This flush does not cover the write that is yet to be repeated.
            if is_flush {
                self.subject().history = before;
            }
        }
        sleep(Duration::from_secs(10)).await;
        self.verify().await
    }
}
