// The JSON of src/views.rs, and what the pages share.

type Tone = "ok" | "warning" | "critical" | "neutral";
type Content = Node | string | null | undefined | false | Content[];

/** What a page gets. `id` is the second part of its path. */
interface Visit {
  cluster: Cluster;
  id: string;
  query: URLSearchParams;
}

interface Page {
  title: string;
  content: Content;
}

interface Column<Row> {
  title: string;
  cell: (row: Row) => Content;
  /** Makes the column sortable: numbers descend, and texts ascend. */
  order?: (row: Row) => number | string;
  isNumber?: boolean;
}

interface Cluster {
  timeMs: number;
  version: string;
  status: "OK" | "WARNING" | "CRITICAL";
  problems: Problem[];
  notDiagnosed: number;
  ozoneManagers: Member[];
  scms: Member[];
  estimatedKeys: number | null;
  storage: BlockLayer | null;
  storageError: string | null;
}

interface Problem {
  severity: "WARNING" | "CRITICAL";
  subject: string;
  message: string;
  forSeconds: number | null;
  clusterAction: string;
  advice: string;
}

interface Member {
  id: string;
  address: string;
  role: string;
  readiness: { ready: boolean; appliedIndex?: number } | null;
}

interface Space {
  capacityBytes: number;
  usedBytes: number;
  remainingBytes: number;
}

interface BlockLayer extends Space {
  datanodes: Datanode[];
  pendingDeletionBytes: number | null;
  containers: Record<string, number>;
  containerSamples: Record<string, number[]>;
  recovery: {
    onHold: boolean;
    newestBackupAgeSeconds: number | null;
    protectedBackups: number;
    protectedBytes: number;
  } | null;
}

interface Datanode extends Space {
  id: string;
  host: string;
  rack: string | null;
  health: string;
  operationalState: string;
  isSilent: boolean;
  secondsSinceHeartbeat: number | null;
  failedVolumes: string[];
  containers: number | null;
}

interface Disk extends Space {
  datanode: string;
  path: string;
  state: string;
}

interface Pipeline {
  id: string;
  state: string;
  replication: string;
  members: string[];
  leader: string | null;
  createdMs: number | null;
}

interface Container {
  id: string;
  state: string;
  replication: string;
  expectedReplicas: number;
  usedBytes: number;
  blocks: number;
  stateSinceMs: number | null;
}

interface Replica {
  datanode: string;
  state: string;
  index: number | null;
  usedBytes: number;
  blocks: number;
  sequenceId: string;
}

type Series = "requests" | "failures" | "writtenBytes" | "latencyMs";

interface Traffic {
  timeMs: number;
  points: ({ timeMs: number } & Record<Series, number | null>)[];
}
