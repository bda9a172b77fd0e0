// The JSON that the page reads; docs/internals/protocol.md describes the fields. Only the type checker uses this file.

type Rights = 'none' | 'read' | 'full';
type Fields = Record<string, string | number | boolean | null | undefined>;
type Child = Node | string | null | undefined | false;

interface Folder { daemon: string; rights: Rights; rights_max: Rights; shell_path: string | null; status: Status; services: Brief[] }
interface Brief { directory: string; availability: string; text: string; maintenance_until_ms: number | null }

interface Status {
  verdict: 'ok' | 'degraded' | 'no-quorum';
  reasons: Problem[];
  node_id: string; cluster_id: string; leader_id: string | null; version: string; data_dir: string | null;
  is_removed: boolean; upgrade: string | null; commit_index: number; applied_index: number;
  conflicts: number; root_digest: string; counters: Record<string, number>;
  nodes: Host[]; mirrors?: Mirror[]; writers?: Writer[]; unknown_services?: UnknownService[]; witness?: Witness;
}

interface Witness { node_id: string; address: string; is_working: boolean }

interface Problem {
  kind: string; node_id: string; is_mirror: boolean; hook: string | null; hold: string | null; directory: string | null;
  text: string; detail: string | null; summary?: string; action?: string; command?: string | null;
}

interface Host {
  node_id: string; reached: 'yes' | 'silent' | 'no'; leads: boolean; member: string;
  behind: number | null; heard_ms_ago: number | null;
  version?: string; term?: number; commit_index?: number; placed_index?: number; pending?: number; held?: number;
  watcher?: string; spread?: { counts: number[] };
  disk?: { free_bytes: number; total_bytes: number } | null;
  holds?: Hold[]; overwrites?: { id: string; undo_since: number | null }[];
  hooks?: Hook[]; transfers?: Transfer[];
}

interface Hold { id: string; since_ms: number; files: number; directories: number; paths: string[] }
interface HeldPage { paths: string[]; count: number; page_size: number }

interface Hook {
  name: string; trigger: 'changes' | 'status'; path: string | null; state: string;
  runs: number; failures: number; last_run_ms: number | null; failure: { count: number } | null;
}

interface Writer {
  directory: string; writer: string; is_service: boolean; is_running: boolean; standbys: string[];
  state?: string | null; lag_ms?: Record<string, number>; service?: Service | null;
  unsent_ms?: number | null; cuts?: { pauses: number; median_pause_us: number } | null; pinned_cuts?: PinnedCut[];
}
interface UnknownService { directory: string; cause: string; text: string }
interface PinnedCut { id: string; since_ms: number; files: number; lacks_room: boolean }
interface Service { name: string | null; directory: string; turns: Turn[]; cut_runs: { first: number; last: number | null }[] }
interface Turn {
  node: string; cuts?: string; began_ms: number; ended_ms: number | null; end: string | Record<string, number> | null;
  crashes: number; is_sent: boolean;
}
interface Condition { addresses: string[]; has_check: boolean; ailment: { text: string; is_failure: boolean } | null }
interface Takeover { from: Turn; to: Turn; cut_ms: number | null; cause: string }
interface ServiceStory { service: Service & { conditions: Record<string, Condition | undefined> }; takeovers: Takeover[] }

interface Mirror { name: string; directory: string | null; served_by: string | null; behind: number | null; problem: string | null }

interface Transfer {
  path: string | null; direction: 'in' | 'out'; nodes: string[];
  size: number; done_bytes: number; reused_bytes: number; bytes_per_second: number;
}

interface Content { kind: 'file' | 'directory' | 'symlink'; size: number | null; sha256: string | null; tree?: string; target?: string | null }
interface Entry extends Content { mode: string; mtime: number | null; node_id: string; owner?: unknown }
interface TreePage { entries: { path: string; entry: Entry }[]; next: string | null }
interface Moment { index: number; wall_ms: number | null; exact_since: number }
interface Snapshot { name: string; index: number; wall_ms: number }
interface Totals { files: number; directories: number; bytes: number }

interface Difference { path: string; from: string | null; before: Entry | null; after: Entry | null }
interface Change extends Difference { index: number; node_id: string; wall_ms: number; job?: { began: number } | null }
interface ChangePage { changes: Change[]; next: string | null; exact_since: number }
interface Version extends Content { index: number; node_id: string; mtime: number | null }
interface LoggedVersion extends Version { change: string; wall_ms: number | null }
interface Conflict { path: string; copy: string | null; winner: Version | null; loser: Version; wall_ms: number }

interface Shortlist<T> { first: T[]; count: number }
interface PlannedPath { path: string; what?: string; why?: string; from?: string | null }
interface Preview {
  command: string; plan: string;
  effect: { paths?: Record<'back' | 'removed' | 'left', Shortlist<PlannedPath>>; note?: string; hold?: Hold };
}

/** What the page shows at one address. `update` is called with each new status. */
interface View { parts: Child[]; update?: (status: Status) => void }
