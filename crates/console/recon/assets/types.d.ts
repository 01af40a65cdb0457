// The JSON of the calls below /console, and what the pages share.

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
  /** More is about to arrive, so the next refresh comes sooner. */
  isPartial?: boolean;
}

/** The responses of the datanodes so far, and the ids of those without one. */
interface Survey<Found> {
  found: Found[];
  unreachable: string[];
  pending: string[];
}

interface Column<Row> {
  title: string;
  /** Takes the place of the title. */
  header?: Element;
  cell: (row: Row) => Content;
  /** Of a column that the page has sorted itself. */
  direction?: "ascending" | "descending" | false;
  /** Makes the column sortable: numbers descend, and texts ascend. */
  order?: (row: Row) => number | string;
  isNumber?: boolean;
  /** A narrow screen leaves it out. */
  isMinor?: boolean;
}

interface Cluster {
  timeMs: number;
  version: string;
  status: "OK" | "WARNING" | "CRITICAL";
  problems: Problem[];
  notDiagnosed: number;
  recoveryPoints: string;
  archive: {
    restorable: boolean;
    suspended: boolean;
    lagSeconds: number;
    bytes: number;
  } | null;
  ozoneManagers: Member[];
  scms: Member[];
  gateways: { kind: string; host: string; address: string; state: string }[];
  keys: number | null;
  forecast: { observedSeconds: number; bytesPerDay: number; secondsUntilFull: number | null } | null;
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

interface Named {
  id: string;
  host: string;
  /** Only in `ozone local run`. */
  name?: string | null;
}

interface Datanode extends Space, Named {
  address: string | null;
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

type Series = "requests" | "failures" | "writtenBytes" | "readBytes" | "latencyMs";

interface Traffic {
  timeMs: number;
  points: ({ timeMs: number } & Record<Series, number | null>)[];
  s3Points: Traffic["points"];
}

interface Totals {
  bytes: number;
  replicatedBytes: number;
  files: number;
  directories: number;
}

/** Of a volume or bucket. */
interface Properties {
  owner: string | null;
  quotaBytes: number | null;
  chargedBytes?: number;
  pendingDeletionBytes?: number;
  layout?: string;
  replication?: string | null;
  source?: string | null;
}

interface FolderEntry {
  name: string;
  isFile?: boolean;
  totals?: Totals;
  properties?: Properties | null;
}

interface Folder {
  user: string;
  s3Volume: string;
  totals?: Totals;
  sizesError?: string;
  isPartial?: boolean;
  quota?: { bytes: number | null; usedBytes: number; names: number | null; usedNames: number } | null;
  bucket?: Properties | null;
  entries: FolderEntry[];
  next: string | null;
}

interface VolumeFile {
  ticket: string;
  bytes: number;
  modifiedMs: number;
  owner: string | null;
  replication: string | null;
  type: string | null;
  tags: Record<string, string>;
}

/** Objects in a folder, by their names in it: these keys, and all that begin with one of these prefixes. */
interface Selected {
  bucket: string;
  folder: string;
  keys: string[];
  prefixes: string[];
}

/** A file to upload, with its path below the target folder. */
interface Picked {
  path: string;
  file: Blob;
}

/** How a transfer is cancelled, and how it reports the bytes sent or why it waits. */
interface Watch {
  signal: AbortSignal;
  progress: (bytes: number) => void;
  waiting: (reason: string) => void;
}

type Verdict = "allowed" | "conditional" | "partly" | "undecided" | "denied";

interface Reader {
  who: string;
  kind?: string;
  verdict: Verdict;
  reason: string;
}

interface Readers {
  error?: string;
  isOpen?: boolean;
  path?: string;
  omitted?: number;
  isSampled?: boolean;
  readers?: Reader[];
}

interface Snapshot {
  name: string;
  createdMs: number;
  bytes: number;
  exclusiveBytes: number;
}

interface BlockVolume {
  name: string;
  error?: string;
  bytes: number;
  allocatedBytes: number;
  storedBytes: number;
  isInUse: boolean;
  parent: string | null;
  snapshots?: string[];
}

interface ContainerKey {
  path: string;
  bytes: number;
  blocks: number;
  version: string | null;
}

interface Me {
  /** Null without a login. */
  user: string | null;
  /** The name of the visitor in a policy. */
  principal: string;
  accessKey: string | null;
  role: string | null;
  /** Those that a login by single sign-on can take. */
  roles: string[];
  pages: Record<"cluster" | "data" | "volumes" | "users" | "keys", boolean>;
  needsLogin: boolean;
  hasKerberos: boolean;
  hasKeyFiles: boolean;
  hasSingleSignOn: boolean;
}

interface AccessKey {
  id: string;
  description: string;
  createdMs: number;
  expiresMs: number | null;
  lastUsedMs: number | null;
  isExpired: boolean;
  isDisabled: boolean;
  policy: string | null;
}

interface NamedPolicy {
  name: string;
  document: string;
}

/** A user, group or role: its inline policies, and the names of its named ones. */
interface Holder {
  policies: Record<string, string>;
  attachedPolicies: string[];
}

interface Identity extends Holder {
  name: string;
  groups: string[];
  isDisabled?: boolean;
  isAdministrator?: boolean;
}

interface Scans {
  datanode: string;
  containers: number;
  bytes: number;
  corrupt: number;
  reconciled: number;
}

interface Activity {
  repair: {
    isRunning: boolean;
    inFlight: number;
    created: number;
    timedOut: number;
    examples: { id: string; health: string; explanation: string[] }[];
  };
  leaving: { id: string; state: string; explanation: string[] }[];
  deletion: { purgedKeys: number | null } & Record<
    "pendingBlocks" | "pendingBytes" | "pendingTransactions" | "completedTransactions",
    number
  >;
  scans: Survey<Scans>;
  isInSafeMode: boolean;
}

interface Conversion {
  path: string;
  job: {
    replication: string;
    prefix: string;
    finished: number | null;
    converted: { keys: number; bytes: number };
    total: { keys: number; bytes: number } | null;
    error: string | null;
  };
}
