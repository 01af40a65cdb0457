//! The disk balancer's configuration and its file, `diskBalancer.info` (`DiskBalancerYaml`).

use std::io::ErrorKind;
use std::path::Path;

use anyhow::{Context, bail, ensure};
use container_store::ReplicaState;
use hdds_proto::hdds::{DiskBalancerConfigurationProto, DiskBalancerRunningStatus as Status};
use ozone_config::{Configuration, decode_text};
use ozone_daemon::durable;

const CLASS: &str =
    "org.apache.hadoop.ozone.container.diskbalancer.DiskBalancerYaml$DiskBalancerInfoYaml";
const VERSION: &str = "1";

/// The disk balancer settings that an operator can change at run time.
#[derive(Clone, PartialEq, Debug)]
pub struct BalancerConfig {
    /// Whether the disk balancer is running, paused or stopped.
    pub status: Status,
    /// The allowed deviation of a volume's utilization from the datanode's average, in percentage
    /// points.
    pub threshold: f64,
    /// The bandwidth limit of all moves together, in MB per second.
    pub megabytes_per_second: u64,
    /// Maximum number of concurrent moves.
    pub threads: usize,
    /// Whether the disk balancer stops once the volumes are balanced.
    pub stops_when_even: bool,
    /// The comma-separated states of the containers that may be moved.
    pub states: String,
}

impl BalancerConfig {
    /// From the settings: `volume.density.threshold.percent` 10, `max.disk.throughputInMBPerSec` 10,
    /// `parallel.thread` 5, `stop.after.disk.even` true, `container.states` CLOSED,QUASI_CLOSED, `should.run.default` false.
    ///
    /// # Errors
    /// A value is malformed.
    pub fn read(conf: &Configuration) -> anyhow::Result<Self> {
        let runs = conf.boolean("hdds.datanode.disk.balancer.should.run.default", false)?;
        let config = Self {
            status: if runs { Status::Running } else { Status::Stopped },
            threshold: conf
                .float("hdds.datanode.disk.balancer.volume.density.threshold.percent", 10.0)?,
            megabytes_per_second: conf
                .integer("hdds.datanode.disk.balancer.max.disk.throughputInMBPerSec", 10)?,
            threads: conf.integer("hdds.datanode.disk.balancer.parallel.thread", 5)?,
            stops_when_even: conf
                .boolean("hdds.datanode.disk.balancer.stop.after.disk.even", true)?,
            states: conf
                .get("hdds.datanode.disk.balancer.container.states")?
                .filter(|states| !states.trim().is_empty())
                .unwrap_or_else(|| "CLOSED,QUASI_CLOSED".to_owned()),
        };
        config.check().context("hdds.datanode.disk.balancer.*")?;
        Ok(config)
    }

    /// Applies the fields that are set in an operator's request.
    ///
    /// # Errors
    /// A value is invalid.
    pub fn update(&mut self, wanted: &DiskBalancerConfigurationProto) -> anyhow::Result<()> {
        self.threshold = wanted.threshold.unwrap_or(self.threshold);
        self.megabytes_per_second =
            wanted.disk_bandwidth_in_mb.unwrap_or(self.megabytes_per_second);
        if let Some(threads) = wanted.parallel_thread {
            self.threads = usize::try_from(threads).unwrap_or(0);
        }
        self.stops_when_even = wanted.stop_after_disk_even.unwrap_or(self.stops_when_even);
        if let Some(states) = &wanted.container_states {
            self.states.clone_from(states);
        }
        self.check()
    }

    /// Converts the configuration to the message that is returned to operators.
    pub fn to_proto(&self) -> DiskBalancerConfigurationProto {
        DiskBalancerConfigurationProto {
            threshold: Some(self.threshold),
            disk_bandwidth_in_mb: Some(self.megabytes_per_second),
            parallel_thread: Some(i32::try_from(self.threads).unwrap_or(i32::MAX)),
            stop_after_disk_even: Some(self.stops_when_even),
            container_states: Some(self.states.clone()),
        }
    }

    /// Whether a container in this state may move.
    pub fn allow(&self, state: ReplicaState) -> bool {
        self.states.split(',').any(|name| name.trim() == state.name())
    }

    fn check(&self) -> anyhow::Result<()> {
        let threshold = self.threshold;
        ensure!(
            threshold > 0.0 && threshold < 100.0,
            "the threshold is {threshold} %, and must be between 0 and 100"
        );
        ensure!(self.megabytes_per_second > 0, "the bandwidth must be 1 MB/s or more");
        ensure!(self.threads > 0, "the number of threads must be at least 1");
        for name in self.states.split(',').map(str::trim) {
            let movable = [ReplicaState::Closed, ReplicaState::QuasiClosed];
            ensure!(
                movable.iter().any(|state| state.name() == name),
                "containers in state {name:?} cannot be moved; use CLOSED, QUASI_CLOSED or both"
            );
        }
        Ok(())
    }

    /// Reads the configuration file; `None` if it does not exist.
    ///
    /// # Errors
    /// The file cannot be read, or a field is missing or invalid.
    pub fn load(path: &Path) -> anyhow::Result<Option<Self>> {
        let bytes = match std::fs::read(path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            read => read?,
        };
        let text = decode_text(&bytes).map_err(anyhow::Error::msg)?;
        let value = |name: &str| -> anyhow::Result<String> {
            let lines = text.lines().filter_map(|line| line.split_once(':'));
            let mut found = lines.filter(|(key, _)| key.trim() == name);
            let (_, value) = found.next().with_context(|| format!("{name} is missing"))?;
            Ok(value.trim().trim_end_matches(',').trim_matches(['\'', '"']).to_owned())
        };
        let version = value("version")?;
        ensure!(version == VERSION, "version {version} was written by newer software");
        let status = match value("operationalState")?.as_str() {
            "RUNNING" => Status::Running,
            "STOPPED" => Status::Stopped,
            "PAUSED" => Status::Paused,
            other => bail!("operationalState {other} is unknown"),
        };
        let config = Self {
            status,
            threshold: value("threshold")?.parse().context("threshold")?,
            megabytes_per_second: value("bandwidthInMB")?.parse().context("bandwidthInMB")?,
            threads: value("parallelThread")?.parse().context("parallelThread")?,
            stops_when_even: value("stopAfterDiskEven")?.parse().context("stopAfterDiskEven")?,
            // Older files lack this field.
            states: value("containerStates").unwrap_or_else(|_| "CLOSED,QUASI_CLOSED".to_owned()),
        };
        config.check()?;
        Ok(Some(config))
    }

    /// Writes the configuration file in Java Ozone's format.
    ///
    /// # Errors
    /// I/O failed.
    pub fn save(&self, path: &Path) -> anyhow::Result<()> {
        let status = self.status.as_str_name();
        let Self { threshold, megabytes_per_second, threads, stops_when_even, states, .. } = self;
        let text = format!(
            "!!{CLASS} {{\n  bandwidthInMB: {megabytes_per_second},\n  containerStates: '{states}',\n  \
             operationalState: {status},\n  parallelThread: {threads},\n  stopAfterDiskEven: {stops_when_even},\n  \
             threshold: {threshold:?},\n  version: {VERSION}\n}}\n"
        );
        durable::replace(path, text.as_bytes())
            .with_context(|| format!("failed to write {}", path.display()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Written by a Java datanode.
    const JAVA: &str = "!!org.apache.hadoop.ozone.container.diskbalancer.DiskBalancerYaml$DiskBalancerInfoYaml {\n  \
        bandwidthInMB: 10,\n  containerStates: 'CLOSED,QUASI_CLOSED',\n  operationalState: RUNNING,\n  \
        parallelThread: 5,\n  stopAfterDiskEven: true,\n  threshold: 10.0,\n  version: 1\n}\n";

    #[test]
    fn the_file_is_the_one_of_java_datanodes() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("diskBalancer.info");
        assert_eq!(BalancerConfig::load(&path).unwrap(), None);
        std::fs::write(&path, JAVA).unwrap();
        let config = BalancerConfig::load(&path).unwrap().unwrap();
        assert_eq!(config.status, Status::Running);
        assert_eq!(
            config,
            BalancerConfig {
                status: Status::Running,
                ..BalancerConfig::read(&Configuration::default()).unwrap()
            }
        );
        config.save(&path).unwrap();
        assert_eq!(std::fs::read_to_string(&path).unwrap(), JAVA);
        std::fs::write(&path, JAVA.replace('\n', "\r\n").replace("version: 1", "version: 2"))
            .unwrap();
        assert!(BalancerConfig::load(&path).unwrap_err().to_string().contains("version 2"));
    }

    #[test]
    fn commands_that_cannot_be_carried_out_change_nothing() {
        let config = BalancerConfig::read(&Configuration::default()).unwrap();
        let rejected = |wanted: DiskBalancerConfigurationProto| {
            config.clone().update(&wanted).unwrap_err().to_string()
        };
        let wanted = DiskBalancerConfigurationProto::default;
        assert!(
            rejected(DiskBalancerConfigurationProto { threshold: Some(100.0), ..wanted() })
                .contains("100 %")
        );
        assert!(
            rejected(DiskBalancerConfigurationProto { parallel_thread: Some(-1), ..wanted() })
                .contains("number of threads")
        );
        let states = Some("OPEN".to_owned());
        assert!(
            rejected(DiskBalancerConfigurationProto { container_states: states, ..wanted() })
                .contains("OPEN")
        );
    }
}
