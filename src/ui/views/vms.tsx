import type { JSX } from "preact";
import { count } from "../format";
import { stateOf, toneOf, worstFirst } from "../health";
import type { Action, Vm, Volume } from "../model";
import { Buttons, Heading } from "../parts/actions";
import { Badge, Empty, linkTo, Section, Table } from "../parts/basics";
import { Graphs } from "../parts/graphs";
import { Guest } from "../parts/guest";
import { Events, useHistory } from "../parts/history";
import { VolumeTable } from "./volumes";

export function Vms({ vms, actions }: { vms: Vm[]; actions: Action[] }): JSX.Element {
    const columns: Record<string, (vm: Vm) => JSX.Element | string> = {
        Name: (vm) => <a href={linkTo("vms", vm.id)}>{vm.name}</a>,
        Phase: (vm) => <Badge text={stateOf(vm)} tone={toneOf(vm)} />,
        Namespace: (vm) => vm.namespace,
        Mode: (vm) => vm.mode,
        Node: (vm) => vm.node ?? "–",
        Addresses: (vm) => vm.addresses.join(", ") || "–",
    };
    return (
        <>
            <div class="heading">
                <h1>{count(vms.length, "VM")}</h1>
                <Buttons actions={actions} />
            </div>
            {vms.length === 0 ? <Empty>No VM exists yet.</Empty> : <Table rows={worstFirst(vms)} keyOf={(vm) => vm.id} columns={columns} />}
        </>
    );
}

export function VmPage({ vm, volumes }: { vm: Vm; volumes: Volume[] }): JSX.Element {
    const history = useHistory("vm-history", vm.id);
    return (
        <>
            <Heading workload={vm} kind={"VM"} />
            {vm.migration && (
                <label class="resync">
                    <progress value={vm.migration.ratio} />
                    Migration to {vm.migration.node}: {vm.migration.progress ?? "QEMU starts there"}
                </label>
            )}
            <Section title="Guest">
                <Guest vm={vm} />
            </Section>
            <Graphs name="vm-usage" id={vm.id} />
            <Section title="Details">
                <dl class="card details">
                    {vm.details.map(({ key, value }) => (
                        <div key={key}>
                            <dt class="muted">{key}</dt>
                            <dd>{value}</dd>
                        </div>
                    ))}
                </dl>
            </Section>
            <Section title="Disks">
                <VolumeTable volumes={volumes.filter((volume) => vm.volumes.includes(volume.id))} />
            </Section>
            <Events history={history} />
        </>
    );
}
