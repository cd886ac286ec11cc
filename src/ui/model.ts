// The JSON of src/Colo.Cli/Ui/Views.cs.

export type Severity = "Bad" | "Warn" | "Reduced" | "New" | "Idle" | "SingleCopy" | "Good";

export interface Overview {
    title: string;
    namespace?: string;
    warning?: string;
    volumes: Volume[];
    vms: Vm[];
    nodes?: Node[];
    ageMilliseconds: number;
    validMilliseconds: number;
    findings: Finding[];
    actions: Action[];
    hiddenClaims: string[];
}

export interface Finding {
    check: string;
    result: "Problem" | "Warning" | "NotChecked" | "Ok";
    message: string;
    remedy?: string;
    command?: string;
    node?: string;
}

/** A volume or a VM. */
export interface Workload {
    id: string;
    namespace: string;
    name: string;
    phase: string;
    severity: Severity;
    message: string;
    warnings: string[];
    isDown: boolean;
    /** Why reads of a volume fail. */
    damage?: string;
    next: string;
    actions: Action[];
}

export interface Volume extends Workload {
    vm?: string;
    sizeBytes: number;
    pool: string;
    copies: Copy[];
    resync?: { percent: number; remainingBytes: number; finish?: string };
}

export interface Vm extends Workload {
    mode: string;
    node?: string;
    addresses: string[];
    volumes: string[];
    hasScreen: boolean;
    instance?: number;
    details: { key: string; value: string }[];
    migration?: { node: string; ratio?: number; progress?: string };
}

export interface Copy {
    node: string;
    role: "Primary" | "Secondary" | "None";
    state: string;
    online: boolean;
    inSync: boolean;
    checksums?: { coveredPercent: number; damagedBytes: number; repairedBlocks: number };
}

export interface Action {
    label: string;
    command: string;
    obstacle?: string;
    fields: { name: string; label: string; default: string }[];
}

export interface Node {
    name: string;
    online: boolean;
    state: string;
    severity: Severity;
    pools: Pool[];
    warning?: string;
    next: string;
}

export interface Pool {
    name: string;
    totalBytes: number;
    freeBytes: number;
    roomBytes: number;
    repairedBlocks?: number;
    fault?: string;
}

export interface History {
    events?: { time: string; isWarning: boolean; reason: string; message: string }[];
    snapshots?: Snapshot[];
}

export interface Snapshot {
    name: string;
    time?: string;
    phase: string;
    severity: Severity;
    usedBytes: number;
    backup?: string;
    isBackedUp: boolean;
}

/** Usage in colo_agent.proto. Its JSON omits zeroes and empty lists. */
export interface Usage {
    stepSeconds?: number;
    steps?: UsageStep[];
}

export interface UsageStep {
    ageSeconds?: number;
    operationsPerSecond?: Record<string, number>;
    latencySeconds?: Record<string, number>;
    processors?: number;
}

export interface Loss {
    controlPlaneStops?: string;
    alsoOffline: string[];
    items: LossItem[];
}

export interface LossItem {
    namespace: string;
    name: string;
    outcome: "Stops" | "Reboots" | "RollsBack" | "FailsOver" | "Continues";
    runsOn?: string;
    reason?: string;
    losesPod: boolean;
    rebuiltOn?: string;
    noRebuild?: string;
}
