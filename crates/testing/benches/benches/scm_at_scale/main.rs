//! SCM with thousands of datanodes and millions of containers: the rules of `scm-core` in virtual time.
//!
//! ```text
//! cargo bench -p benches --bench scm_at_scale -- 5000 10000000
//! ```
//! The datanodes are made up: they report, and send copies at 100 MB/s. What is measured is real: the time for which each
//! call holds SCM's lock, and the memory. Phases: everybody reports, a quiet quarter of an hour, a rack is lost until all
//! its replicas are made anew, every datanode of ten racks restarts, new datanodes come and the balancer fills them.

mod cluster;
mod measure;

use cluster::Cluster;

fn main() {
    let numbers = std::env::args().filter_map(|word| word.parse::<usize>().ok());
    let [nodes, containers] = match numbers.collect::<Vec<_>>()[..] {
        [nodes, containers] => [nodes, containers],
        // Quick enough for a look.
        _ => [500, 200_000],
    };
    let racks = (nodes / 50).max(3);
    println!("{nodes} datanodes in {racks} racks, {containers} containers of 4 GB, seed 1");
    let mut cluster = Cluster::new(nodes, racks, containers);
    cluster.report("everybody has reported");
    cluster.run(900);
    cluster.report("a quiet quarter of an hour");
    let lost = cluster.lose_rack();
    let seconds = cluster.run_until_whole();
    let rate = lost as f64 / seconds as f64 / 1e9;
    println!("a rack lost: {:.1} TB made anew in {seconds} s, {rate:.1} GB/s", lost as f64 / 1e12);
    cluster.report("a rack was lost");
    cluster.restart_racks(10);
    cluster.report("ten racks restarted");
    cluster.add_nodes(nodes / 25);
    cluster.balance(1800);
    cluster.report("new datanodes, half an hour of balancing");
    cluster.check_placement();
}
