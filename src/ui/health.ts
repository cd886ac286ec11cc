import type { Copy, Node, Severity, Workload } from "./model";

export type Tone = "bad" | "warn" | "good" | "idle";

/** The worst first. */
const TONES: Record<Severity, Tone> = {
    Bad: "bad",
    Warn: "warn",
    Reduced: "warn",
    New: "warn",
    Idle: "idle",
    SingleCopy: "idle",
    Good: "good",
};

export const toneOf = ({ severity }: { severity: Severity }): Tone => TONES[severity];

/** The phase does not show that a primary is silent, that reads fail, or that a third copy is missing. */
export function stateOf({ phase, damage, severity, isDown }: Workload): string {
    if (isDown && !["Faulted", "Deleting"].includes(phase)) return "Down";
    if (damage && !["Faulted", "Deleting"].includes(phase)) return "Damaged";
    return severity === "Reduced" ? "Copy missing" : phase;
}

export const needsAttention = (workload: Workload): boolean => ["bad", "warn"].includes(toneOf(workload));

export const isDamaged = (copy: Copy): boolean => Boolean(copy.checksums?.damagedBytes);

export const toneOfCopy = (copy: Copy): Tone =>
    !copy.online || copy.state === "Faulted" ? "bad" : copy.inSync && !isDamaged(copy) ? "good" : "warn";

export function worstFirst<T extends Workload>(workloads: T[]): T[] {
    const rank = (workload: T): number => Object.keys(TONES).indexOf(workload.severity);
    return workloads.toSorted((a, b) => rank(a) - rank(b) || a.namespace.localeCompare(b.namespace) || a.name.localeCompare(b.name));
}

export function faultOfNode(node: Node): string | undefined {
    const pool = node.pools.find((one) => one.fault);
    if (!node.online) return "its agent does not answer";
    return pool ? `the pool ${pool.name} has a problem: ${pool.fault}` : node.warning;
}
