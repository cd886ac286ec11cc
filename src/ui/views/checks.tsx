import type { JSX } from "preact";
import type { Tone } from "../health";
import type { Finding } from "../model";
import { Badge, Command, Message, Section } from "../parts/basics";

const MAX_FINDINGS = 3;

/** The worst first. */
const RESULTS: Record<Finding["result"], [string, Tone]> = {
    Problem: ["Problem", "bad"],
    Warning: ["Warning", "warn"],
    NotChecked: ["Unchecked", "idle"],
    Ok: ["OK", "good"],
};

/** The title of each check of src/Colo.Cli/Doctor/Safety.cs. */
export const CHECKS: Record<string, string> = {
    copies: "Copies",
    vms: "Room and protection of VMs",
    data: "Damaged blocks",
    backups: "Backups",
    schedules: "Schedules",
    standby: "Standby sites",
    superseded: "Takeovers by another site",
    certificates: "Certificates",
};

/** The first screen lists their volumes and VMs, each with its own command. */
const LISTED_ABOVE = ["copies", "vms", "data"];

const rankOf = (finding: Finding): number => Object.keys(RESULTS).indexOf(finding.result);

export function Checks({ findings }: { findings: Finding[] }): JSX.Element | null {
    const byCheck = Object.groupBy(
        findings.toSorted((a, b) => rankOf(a) - rankOf(b)),
        (finding) => finding.check,
    );
    return findings.length === 0 ? null : (
        <Section title="Checks">
            <div class="card checks">
                {Object.entries(CHECKS).map(([check, title]) => (
                    <Check key={check} title={title} findings={byCheck[check] ?? []} />
                ))}
            </div>
        </Section>
    );
}

function Check({ title, findings }: { title: string; findings: Finding[] }): JSX.Element | null {
    const [worst] = findings;
    if (!worst) return null;
    const shown = findings.filter((finding) => worst.result === "Ok" || finding.result !== "Ok");
    return (
        <section aria-label={title}>
            <p>
                <b>{title}</b> <Badge text={RESULTS[worst.result][0]} tone={RESULTS[worst.result][1]} />
            </p>
            <div class="state">
                {shown.slice(0, MAX_FINDINGS).map(({ check, result, message, remedy, command, node }) => (
                    <div key={node + message}>
                        <p class={result === "Ok" ? "muted" : undefined}>
                            {node && `On ${node}: `}
                            <Message text={message} /> {remedy && !LISTED_ABOVE.includes(check) && <Message text={remedy} />}
                        </p>
                        {command && !LISTED_ABOVE.includes(check) && <Command text={command} />}
                    </div>
                ))}
                {shown.length > MAX_FINDINGS && <p class="muted">and {shown.length - MAX_FINDINGS} more</p>}
            </div>
        </section>
    );
}
