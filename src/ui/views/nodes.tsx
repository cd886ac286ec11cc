import type { JSX } from "preact";
import { count, size } from "../format";
import { toneOf, toneOfCopy } from "../health";
import type { Node, Pool, Volume } from "../model";
import { Badge, linkTo, Message } from "../parts/basics";

const MAX_SQUARES = 150;

export function Nodes({ nodes, volumes, namespace }: { nodes: Node[]; volumes: Volume[]; namespace?: string }): JSX.Element {
    return (
        <>
            <div class="heading">
                <h1>{count(nodes.length, "node")}</h1>
                {namespace && <p class="muted">Only the copies of {namespace} are shown.</p>}
            </div>
            <NodeCards nodes={nodes} volumes={volumes} />
        </>
    );
}

export function NodeCards({ nodes, volumes }: { nodes: Node[]; volumes: Volume[] }): JSX.Element {
    return (
        <>
            <div class="nodes">
                {nodes.map((node) => (
                    <div class="card node" key={node.name}>
                        <h2>
                            {node.name} <Badge text={node.state} tone={toneOf(node)} />
                        </h2>
                        {node.pools.map((pool) => (
                            <PoolBar key={pool.name} pool={pool} />
                        ))}
                        <Squares node={node.name} volumes={volumes} />
                        {node.online && <a href={linkTo("nodes", node.name)}>What if this node dies?</a>}
                    </div>
                ))}
            </div>
            <p class="muted legend">
                <i class="square Primary good" /> primary <i class="square good" /> secondary <i class="square warn" /> behind{" "}
                <i class="square bad" /> unavailable
            </p>
        </>
    );
}

/** The space that is neither used nor room is promised to sparse copies. A thin pool has more room than free space. */
function PoolBar({ pool }: { pool: Pool }): JSX.Element {
    const [used, fault] = [pool.totalBytes - pool.freeBytes, pool.fault];
    const width = (bytes: number): string => `${(100 * Math.max(0, bytes)) / Math.max(1, pool.totalBytes)}%`;
    return (
        <div class="pool">
            <p>
                <span>Pool {pool.name}</span>
                <span class="muted">{size(pool.totalBytes)}</span>
            </p>
            <span class={fault ? "bar bad" : "bar accent"}>
                <i style={{ width: width(used) }} />
                <i class="reserved" style={{ width: width(pool.freeBytes - pool.roomBytes) }} />
            </span>
            <p class="muted">{fault ? <Message text={fault} /> : `${size(used)} used, ${size(pool.roomBytes)} left for volumes`}</p>
            {pool.repairedBlocks ? <p class="dot warn">{count(pool.repairedBlocks, "damaged block")} repaired</p> : null}
        </div>
    );
}

/** Copies with a problem come first, so that the limit hides none of them. */
function Squares({ node, volumes }: { node: string; volumes: Volume[] }): JSX.Element {
    const copies = volumes
        .flatMap((volume) => volume.copies.filter((copy) => copy.node === node).map((copy) => ({ volume, copy, tone: toneOfCopy(copy) })))
        .toSorted((a, b) => Number(a.tone === "good") - Number(b.tone === "good") || a.copy.role.localeCompare(b.copy.role));
    const primaries = copies.filter(({ copy }) => copy.role === "Primary").length;
    return (
        <div class="held">
            <p>
                Copies: {primaries} primary, {copies.filter(({ copy }) => copy.role === "Secondary").length} secondary
            </p>
            <div class="squares">
                {copies.slice(0, MAX_SQUARES).map(({ volume, copy, tone }) => (
                    <a
                        key={volume.id}
                        class={`square ${copy.role} ${tone}`}
                        href={linkTo("volumes", volume.id)}
                        title={volume.name}
                        tabIndex={-1}
                    >
                        <span class="unseen">{volume.name}</span>
                    </a>
                ))}
                {copies.length > MAX_SQUARES && <span class="muted">and {copies.length - MAX_SQUARES} more</span>}
            </div>
        </div>
    );
}
