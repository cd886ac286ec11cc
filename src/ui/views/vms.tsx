import type { JSX } from "preact";
import { count } from "../format";
import { toneOf, worstFirst } from "../health";
import type { Vm, Volume } from "../model";
import { Heading } from "../parts/actions";
import { Badge, Empty, linkTo, Section, Table } from "../parts/basics";
import { Guest } from "../parts/guest";
import { VolumeTable } from "./volumes";

export function Vms({ vms }: { vms: Vm[] }): JSX.Element {
    const columns: Record<string, (vm: Vm) => JSX.Element | string> = {
        Name: (vm) => <a href={linkTo("vms", vm.id)}>{vm.name}</a>,
        Namespace: (vm) => vm.namespace,
        Phase: (vm) => <Badge text={vm.phase} tone={toneOf(vm)} />,
        Mode: (vm) => vm.mode,
        Node: (vm) => vm.node ?? "–",
        Addresses: (vm) => vm.addresses.join(", ") || "–",
    };
    return (
        <>
            <div class="heading">
                <h1>{count(vms.length, "VM")}</h1>
            </div>
            {vms.length === 0 ? <Empty>No VM exists yet.</Empty> : <Table rows={worstFirst(vms)} keyOf={(vm) => vm.id} columns={columns} />}
        </>
    );
}

export function VmPage({ vm, volumes }: { vm: Vm; volumes: Volume[] }): JSX.Element {
    return (
        <>
            <Heading workload={vm} kind={"VM"} />
            <Section title="Guest">{vm.node ? <Guest vm={vm} /> : <Empty>It does not run.</Empty>}</Section>
            <Section title="Disks">
                <VolumeTable volumes={volumes.filter((volume) => vm.volumes.includes(volume.id))} />
            </Section>
        </>
    );
}
