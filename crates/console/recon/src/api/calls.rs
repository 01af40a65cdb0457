//! The table of all calls. `tests/console/api.cjs` compares each response with its shape.

use std::sync::Arc;

use ozone_http::axum::routing::{MethodRouter, get};
use serde_json::{Value, json};

use super::{cluster, containers, keys, namespace, objects};
use crate::access::Scope;
use crate::cluster::Cluster;

const NUMBER: &str = "integer";
const TEXT: &str = "string";
const FLAG: &str = "boolean";

pub struct Endpoint {
    pub path: &'static str,
    pub scope: Scope,
    pub handler: MethodRouter<Arc<Cluster>>,
    pub summary: &'static str,
    /// Each is `NAME[!][:TYPE]`, where `!` marks a required one.
    pub parameters: &'static str,
    /// The response with types in the place of values. Fields of one type can share an entry, with spaces between their names.
    pub shape: Value,
}

pub fn all() -> Vec<Endpoint> {
    [of_cluster(), of_containers(), of_namespace(), of_keys()].into_iter().flatten().collect()
}

fn call(
    (path, parameters): (&'static str, &'static str),
    (scope, handler): (Scope, MethodRouter<Arc<Cluster>>),
    summary: &'static str,
    shape: Value,
) -> Endpoint {
    Endpoint { path, scope, handler, summary, parameters, shape }
}

fn of_cluster() -> Vec<Endpoint> {
    let storage = json!({
        "capacity used remaining committed minimumFreeSpace reserved": NUMBER,
        "filesystemCapacity filesystemUsed filesystemAvailable": NUMBER,
    });
    let node = json!({
        "uuidString hostName ipAddress persistedOpState networkLocation": TEXT,
        "ports": [{ "name": TEXT, "value": NUMBER }],
    });
    vec![
        call(
            ("/clusterState", ""),
            (Scope::Cluster, get(cluster::state)),
            "Counts and capacity of the cluster",
            json!({
                "pipelines totalDatanodes healthyDatanodes volumes buckets keys": NUMBER,
                "containers missingContainers openContainers deletedContainers": NUMBER,
                "omServiceId scmServiceId": TEXT,
                "storageReport": storage,
            }),
        ),
        call(
            ("/datanodes", ""),
            (Scope::Cluster, get(cluster::datanodes)),
            "All datanodes",
            json!({ "totalCount": NUMBER, "datanodes": [{
                "uuid hostname state opState networkLocation": TEXT,
                "lastHeartbeat containers openContainers leaderCount": NUMBER,
                "storageReport": storage,
                "pipelines": [{ "pipelineID replicationType replicationFactor leaderNode": TEXT }],
            }]}),
        ),
        call(
            ("/pipelines", ""),
            (Scope::Cluster, get(cluster::pipelines)),
            "All pipelines",
            json!({ "totalCount": NUMBER, "pipelines": [{
                "pipelineId status replicationType replicationFactor leaderNode": TEXT,
                "duration containers": NUMBER,
                "datanodes": [node],
            }]}),
        ),
        call(
            ("/pendingDeletion", "component!"),
            (Scope::Cluster, get(cluster::pending_deletion)),
            "Deleted data that the component om or scm still holds",
            json!({ "totalSize totalBlocksize totalReplicatedBlockSize totalBlocksCount": NUMBER }),
        ),
        call(
            ("/task/status", ""),
            (Scope::Cluster, get(cluster::tasks)),
            "Whether the sources of the other calls are available; status 0 means that they are",
            json!([{ "taskName": TEXT, "lastUpdatedTimestamp lastUpdatedSeqNumber lastTaskRunStatus isCurrentTaskRunning": NUMBER }]),
        ),
        call(
            ("/triggerdbsync/om", ""),
            (Scope::Cluster, get(cluster::is_synchronized)),
            "Whether an Ozone Manager leads; there is no database to synchronize",
            json!(FLAG),
        ),
    ]
}

fn of_containers() -> Vec<Endpoint> {
    let replicas = json!([{ "containerId lastBcsId dataChecksum": NUMBER, "datanodeUuid datanodeHost state": TEXT }]);
    let container = json!({
        "containerID expectedReplicaCount actualReplicaCount replicaDeltaCount keys": NUMBER,
        "containerState pipelineID reason": TEXT,
        "replicas": replicas,
    });
    let unhealthy = json!({
        "missingCount underReplicatedCount overReplicatedCount misReplicatedCount firstKey lastKey": NUMBER,
        "containers": [container],
    });
    vec![
        call(
            ("/containers", "limit:integer prevKey:integer"),
            (Scope::Cluster, get(containers::list)),
            "Containers by id",
            json!({ "data": { "totalCount prevKey": NUMBER, "containers": [{ "ContainerID NumberOfKeys": NUMBER }] } }),
        ),
        call(
            ("/containers/{id}/keys", "id!:integer limit:integer prevKey"),
            (Scope::Catalog, get(containers::keys)),
            "The keys with blocks in a container; lastKey is empty on the last page",
            json!({ "totalCount": NUMBER, "lastKey": TEXT, "keys": [{
                "Volume Bucket Key CompletePath CreationTime ModificationTime": TEXT,
                "DataSize": NUMBER,
                "Versions": [NUMBER],
                "Blocks": { "0": [{ "containerID localID": NUMBER }] },
            }]}),
        ),
        call(
            ("/containers/{id}/replicaHistory", "id!:integer"),
            (Scope::Cluster, get(containers::replicas)),
            "The current replicas of a container",
            replicas,
        ),
        call(
            ("/containers/missing", "limit:integer"),
            (Scope::Cluster, get(containers::missing)),
            "Samples of the missing containers",
            json!({ "totalCount": NUMBER, "containers": [container] }),
        ),
        call(
            (
                "/containers/unhealthy",
                "limit:integer minContainerId:integer maxContainerId:integer",
            ),
            (Scope::Cluster, get(containers::unhealthy)),
            "Counts and samples of the unhealthy containers",
            unhealthy.clone(),
        ),
        call(
            (
                "/containers/unhealthy/{state}",
                "state! limit:integer minContainerId:integer maxContainerId:integer",
            ),
            (Scope::Cluster, get(containers::unhealthy)),
            "The same with the samples of one state",
            unhealthy,
        ),
        call(
            ("/utilization/containerCount", ""),
            (Scope::Cluster, get(containers::by_size)),
            "Containers by the upper bound of their size",
            json!([{ "containerSize count": NUMBER }]),
        ),
    ]
}

fn replication() -> Value {
    json!({ "replicationType replicationFactor codec": TEXT, "requiredNodes minimumNodes data parity ecChunkSize": NUMBER })
}

fn of_namespace() -> Vec<Endpoint> {
    let object = json!({
        "name admin owner volume volumeName bucketName keyName storageType sourceVolume sourceBucket bucketLayout": TEXT,
        "quotaInBytes quotaInNamespace usedNamespace usedBytes snapshotUsedBytes dataSize creationTime modificationTime": NUMBER,
        "versioning versioningEnabled file": FLAG,
        "metadata": "object",
        "acls": [{ "type name scope": TEXT, "aclList": [TEXT] }],
        "replicationConfig": replication(),
        "replicationConfigInfo": { "type": TEXT, "replicationConfig": replication() },
    });
    vec![
        call(
            ("/volumes", "limit:integer prevKey"),
            (Scope::Catalog, get(objects::volumes)),
            "Volumes by name",
            json!({ "totalCount": NUMBER, "volumes": [object] }),
        ),
        call(
            ("/buckets", "volume limit:integer prevKey"),
            (Scope::Catalog, get(objects::buckets)),
            "Buckets by volume and name; prevKey requires volume",
            json!({ "totalCount": NUMBER, "buckets": [object] }),
        ),
        call(
            ("/namespace/summary", "path!"),
            (Scope::Catalog, get(namespace::summary)),
            "What a path is, and what is below it",
            json!({
                "path type status": TEXT,
                "countStats": { "numVolume numBucket numDir numKey": NUMBER },
                "objectInfo": object,
            }),
        ),
        call(
            ("/namespace/usage", "path! files:boolean replica:boolean sortSubPaths:boolean"),
            (Scope::Catalog, get(namespace::usage)),
            "The size of a path and of its children",
            json!({
                "status path": TEXT,
                "size sizeWithReplica subPathCount sizeDirectKey": NUMBER,
                "subPaths": [{ "path": TEXT, "size sizeWithReplica": NUMBER, "key isKey": FLAG }],
            }),
        ),
        call(
            ("/namespace/quota", "path!"),
            (Scope::Catalog, get(namespace::quota)),
            "The space quota of a volume or bucket, or the capacity of the cluster",
            json!({ "status": TEXT, "allowed used": NUMBER }),
        ),
        call(
            ("/namespace/dist", "path!"),
            (Scope::Catalog, get(namespace::distribution)),
            "Keys by size: bin i counts those of up to 2^(10+i) bytes",
            json!({ "status": TEXT, "dist": [NUMBER] }),
        ),
        call(
            ("/utilization/fileCount", "volume bucket fileSize:integer"),
            (Scope::Catalog, get(namespace::file_counts)),
            "The keys of each bucket by the upper bound of their size",
            json!([{ "volume bucket": TEXT, "fileSize count": NUMBER }]),
        ),
    ]
}

fn of_keys() -> Vec<Endpoint> {
    let keys = json!([{
        "key path volumeName bucketName keyName": TEXT,
        "size replicatedSize creationTime modificationTime": NUMBER,
        "isKey": FLAG,
        "replicationInfo": replication(),
    }]);
    vec![
        call(
            (
                "/keys/listKeys",
                "startPrefix! limit:integer prevKey replicationType keySize:integer",
            ),
            (Scope::Catalog, get(keys::list)),
            "The keys of a bucket or folder; lastKey is empty on the last page",
            json!({ "status path lastKey": TEXT, "replicatedDataSize unReplicatedDataSize": NUMBER, "keys": keys }),
        ),
        call(
            (
                "/keys/open",
                "includeFso:boolean includeNonFso:boolean startPrefix limit:integer prevKey",
            ),
            (Scope::Catalog, get(keys::open)),
            "Keys that are being written; lastKey is empty on the last page",
            json!({ "status lastKey": TEXT, "replicatedDataSize unreplicatedDataSize": NUMBER, "fso nonFSO": keys }),
        ),
        call(
            ("/keys/open/summary", ""),
            (Scope::Catalog, get(keys::open_summary)),
            "The number and size of the keys that are being written",
            json!({ "totalOpenKeys totalReplicatedDataSize totalUnreplicatedDataSize": NUMBER }),
        ),
        call(
            ("/keys/deletePending/summary", ""),
            (Scope::Catalog, get(keys::deleted_summary)),
            "Deleted keys that the Ozone Manager has not purged",
            json!({ "totalDeletedKeys totalReplicatedDataSize": NUMBER }),
        ),
    ]
}
