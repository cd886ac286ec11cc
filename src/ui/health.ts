import type { Copy, Node, Pool, Workload } from "./model";

export type Tone = "bad" | "warn" | "good" | "idle";

const TONES: Record<string, Tone> = {
    Protected: "good",
    Ready: "good",
    Faulted: "bad",
    Damaged: "bad",
    Offline: "bad",
    Unavailable: "bad",
    SingleCopy: "idle",
    Stopped: "idle",
    Deleting: "idle",
    NoStorage: "idle",
};

/** These have no data to lose yet. */
const NEW = ["Pending", "Provisioning"];

const ORDER: Tone[] = ["bad", "warn", "idle", "good"];

/** An unknown phase counts as a warning. */
export const toneOf = (phase: string): Tone => TONES[phase] ?? "warn";

/** The phase does not show that reads fail. */
export const stateOf = ({ phase, damage }: Workload): string => (damage && !["Faulted", "Deleting"].includes(phase) ? "Damaged" : phase);

export const needsAttention = (workload: Workload): boolean => ["bad", "warn"].includes(toneOf(stateOf(workload)));

export const isDamaged = (copy: Copy): boolean => Boolean(copy.checksums?.damagedBytes);

export const toneOfCopy = (copy: Copy): Tone =>
    !copy.online || copy.state === "Faulted" ? "bad" : copy.inSync && !isDamaged(copy) ? "good" : "warn";

export function worstFirst<T extends Workload>(workloads: T[]): T[] {
    const rank = (workload: T): number => 2 * ORDER.indexOf(toneOf(stateOf(workload))) + Number(NEW.includes(workload.phase));
    return workloads.toSorted((a, b) => rank(a) - rank(b) || a.namespace.localeCompare(b.namespace) || a.name.localeCompare(b.name));
}

export const faultOfPool = (pool: Pool): string | undefined =>
    pool.fault ?? (pool.freeBytes < (pool.minFreeBytes ?? 0) ? "it is below its minimum of free space" : undefined);

export function faultOfNode(node: Node): string | undefined {
    const pool = node.pools.find(faultOfPool);
    if (!node.online) return "its agent does not answer";
    return pool ? `the pool ${pool.name} has a problem: ${faultOfPool(pool)}` : node.warning;
}
