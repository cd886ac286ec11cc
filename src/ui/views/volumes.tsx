import type { JSX } from "preact";
import { count, size, words } from "../format";
import { isDamaged, stateOf, toneOf, toneOfCopy, worstFirst } from "../health";
import type { Volume } from "../model";
import { Badge, Empty, linkTo, Table, useRemembered } from "../parts/basics";

export function Volumes({ volumes }: { volumes: Volume[] }): JSX.Element {
    const [filter, setFilter] = useRemembered("filter", "");
    const wanted = filter.toLowerCase().split(/\s+/);
    const found = volumes.filter((volume) => {
        const text = [
            volume.id,
            volume.namespace,
            volume.name,
            volume.vm,
            words(stateOf(volume)),
            ...volume.copies.map((copy) => copy.node),
        ];
        return wanted.every((word) => text.join(" ").toLowerCase().includes(word));
    });
    return (
        <>
            <div class="heading">
                <h1>{count(found.length, "volume")}</h1>
                <input
                    type="search"
                    aria-label="Filter"
                    value={filter}
                    placeholder="Filter by name, VM, node or phase"
                    onInput={(event) => setFilter(event.currentTarget.value)}
                />
            </div>
            {found.length === 0 ? <Empty>No volume {filter ? "matches" : "exists yet"}.</Empty> : <VolumeTable volumes={found} />}
        </>
    );
}

export function VolumeTable({ volumes }: { volumes: Volume[] }): JSX.Element {
    const nodesOf = (volume: Volume, role: string): JSX.Element | string => {
        const nodes = volume.copies
            .filter((copy) => copy.role === role)
            .map((copy) => (
                <div key={copy.node} class={`dot ${toneOfCopy(copy)}`}>
                    {copy.node + (!copy.online ? " (offline)" : !copy.inSync ? " (behind)" : isDamaged(copy) ? " (damaged)" : "")}
                </div>
            ));
        return nodes.length > 0 ? <div>{nodes}</div> : "–";
    };
    return (
        <Table
            rows={worstFirst(volumes)}
            keyOf={(volume) => volume.id}
            columns={{
                Name: (volume) => <a href={linkTo("volumes", volume.id)}>{volume.name}</a>,
                Phase: (volume) => (
                    <>
                        <Badge text={stateOf(volume)} tone={toneOf(volume)} /> {volume.resync && `${Math.floor(volume.resync.percent)} %`}
                    </>
                ),
                Namespace: (volume) => volume.namespace,
                VM: ({ vm, namespace }) => (vm ? <a href={linkTo("vms", `${namespace}/${vm}`)}>{vm}</a> : "–"),
                Primary: (volume) => nodesOf(volume, "Primary"),
                Secondary: (volume) => nodesOf(volume, "Secondary"),
                Size: (volume) => size(volume.sizeBytes),
            }}
        />
    );
}
