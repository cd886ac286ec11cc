import { type JSX, render } from "preact";
import { useEffect, useLayoutEffect, useState } from "preact/hooks";
import { POLL_MILLISECONDS, takeToken, usePolled } from "./api";
import { span } from "./format";
import type { Overview } from "./model";
import { Empty, Message } from "./parts/basics";
import { Home } from "./views/home";
import { LossPage } from "./views/loss";
import { Nodes } from "./views/nodes";
import { VmPage, Vms } from "./views/vms";
import { VolumePage } from "./views/volume";
import { Volumes } from "./views/volumes";
import "@xterm/xterm/css/xterm.css";
import "./style.css";

const TABS = { "": "Overview", volumes: "Volumes", vms: "VMs", nodes: "Nodes" };

const places = new Map<string, number>();

function App(): JSX.Element {
    const { value: overview, receivedAt = 0, error } = usePolled<Overview>("overview");
    const [tab = "", ...rest] = useRoute().split("/");
    const now = useClock();
    const age = overview ? now - receivedAt + overview.ageMilliseconds : 0;
    const isLate = overview && age > overview.validMilliseconds + 2 * POLL_MILLISECONDS;
    const warning = error ?? overview?.warning ?? (isLate ? "the next update is late" : undefined);
    return (
        <>
            <header>
                <b>
                    <img src="icon.svg" alt="" /> ColoOperator
                </b>
                <nav>
                    {Object.entries(TABS).map(([path, title]) => (
                        <a key={path} href={`#/${path}`} aria-current={path === tab ? "page" : undefined}>
                            {title}
                        </a>
                    ))}
                </nav>
                <span class="muted">
                    {[overview?.title, overview?.namespace && `only ${overview.namespace}`].filter(Boolean).join(", ")}
                </span>
            </header>
            {warning && (
                <p class="outdated warn">
                    {overview && <b>{overview.warning && !error ? "This may be outdated. " : `Last updated ${span(age)} ago. `}</b>}
                    <span role="alert">
                        <Message text={warning} />
                    </span>
                </p>
            )}
            <main tabIndex={-1} class={warning ? "faded" : undefined}>
                {overview ? viewOf(overview, tab, rest.join("/"), warning !== undefined) : !error && <Empty>Loading…</Empty>}
            </main>
        </>
    );
}

function viewOf(overview: Overview, tab: string, id: string, isOutdated: boolean): JSX.Element {
    const { volumes, vms, nodes } = overview;
    const gone = <Empty>{id} does not exist.</Empty>;
    switch (tab) {
        case "volumes": {
            const volume = volumes.find((one) => one.id === id);
            return !id ? <Volumes volumes={volumes} /> : volume ? <VolumePage key={id} volume={volume} /> : gone;
        }
        case "vms": {
            const vm = vms.find((one) => one.id === id);
            return !id ? <Vms vms={vms} actions={overview.actions} /> : vm ? <VmPage key={id} vm={vm} volumes={volumes} /> : gone;
        }
        case "nodes": {
            if (!nodes) return <Empty>You may not read the nodes.</Empty>;
            const node = nodes.find((one) => one.name === id);
            return !id ? (
                <Nodes nodes={nodes} volumes={volumes} namespace={overview.namespace} />
            ) : node ? (
                <LossPage key={id} node={node} overview={overview} isOutdated={isOutdated} />
            ) : (
                gone
            );
        }
        default:
            return <Home overview={overview} isOutdated={isOutdated} />;
    }
}

/** A new view gets the focus, because the link that had it may be gone. A former one gets its place back. */
function useRoute(): string {
    const [hash, setHash] = useState(location.hash);
    useLayoutEffect(() => {
        history.scrollRestoration = "manual";
        addEventListener("hashchange", ({ oldURL }) => {
            places.set(new URL(oldURL).hash, scrollY);
            takeToken();
            setHash(location.hash);
            document.querySelector("main")?.focus({ preventScroll: true });
        });
    }, []);
    useLayoutEffect(() => {
        scrollTo(0, places.get(hash) ?? 0);
    }, [hash]);
    return hash.slice(2);
}

function useClock(): number {
    const [now, setNow] = useState(Date.now());
    useEffect(() => {
        setInterval(() => setNow(Date.now()), 1000);
    }, []);
    return now;
}

takeToken();
render(<App />, document.body);
