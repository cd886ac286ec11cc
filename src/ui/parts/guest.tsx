import type { JSX } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import { openSocket } from "../api";
import { sentence } from "../format";
import type { Vm } from "../model";
import { Message } from "./basics";
import { Keys } from "./keys";
import { type Channel, VIEWERS, type Viewer } from "./viewers";

/** For so long, a session that ends without data is repeated, because QEMU may be starting. */
const START_MILLISECONDS = 60000;
const RETRY_MILLISECONDS = 2000;

/** The status with which UiApi.cs closes a console that another tab has taken. */
const DISPLACED = 4000;

/** It connects only on request, because a new console ends that of another user. */
export function Guest({ vm }: { vm: Vm }): JSX.Element {
    const [chosen, setChosen] = useState<{ channel: Channel; at: number }>();
    const buttons = useRef<HTMLDivElement>(null);
    const leave = (): void => {
        setChosen(undefined);
        buttons.current?.querySelector("button")?.focus();
    };
    const obstacle = !vm.node ? "The VM does not run." : !vm.hasScreen && "A screen needs spec.hardwareVersion 2.";
    return (
        <>
            <div class="buttons" ref={buttons}>
                {(["console", "screen"] as const).map((channel) => (
                    <button
                        type="button"
                        key={channel}
                        disabled={!vm.node || (channel === "screen" && !vm.hasScreen)}
                        onClick={() => setChosen({ channel, at: Date.now() })}
                    >
                        Open the {channel}
                    </button>
                ))}
                <span class="muted">{obstacle}</span>
            </div>
            {chosen && <Session key={chosen.at} vm={vm} channel={chosen.channel} onLeave={leave} />}
        </>
    );
}

function Session({ vm, channel, onLeave }: { vm: Vm; channel: Channel; onLeave: () => void }): JSX.Element {
    const frame = useRef<HTMLDivElement>(null);
    const [viewer, setViewer] = useState<Viewer>();
    const [ending, setEnding] = useState<string>();
    const [isDisplaced, setDisplaced] = useState(false);
    const noted = useRef(vm.instance);
    useEffect(() => {
        frame.current?.parentElement?.scrollIntoView({ block: "nearest" });
        const opened = VIEWERS[channel](frame.current as HTMLElement);
        void opened.then(setViewer);
        return () => void opened.then((one) => one.dispose?.());
    }, [channel]);

    // It connects again when another QEMU runs the VM.
    useEffect(() => {
        if (!viewer || isDisplaced) return;
        if (noted.current !== vm.instance) viewer.note?.(vm.node ? `The VM is now on ${vm.node}.` : sentence(vm.message));
        noted.current = vm.instance;
        if (!vm.node) return;
        let [isActive, repeatsUntil, detach] = [true, Date.now() + START_MILLISECONDS, (): void => {}];
        const connect = (): void => {
            const socket = openSocket(channel, vm.id);
            socket.addEventListener("open", () => setEnding(undefined));
            socket.addEventListener("message", () => {
                repeatsUntil = 0;
            });
            socket.addEventListener("close", ({ code, reason }) => {
                if (!isActive) return;
                setEnding(reason || "the connection has ended");
                if (code === DISPLACED) setDisplaced(true);
                else if (Date.now() < repeatsUntil) setTimeout(() => isActive && connect(), RETRY_MILLISECONDS);
            });
            detach();
            detach = viewer.attach(socket);
        };
        connect();
        return () => {
            isActive = false;
            detach();
        };
    }, [viewer, isDisplaced, vm.instance]);

    const leave = (event: KeyboardEvent): void => {
        if (event.ctrlKey && (event.key === "]" || event.code === "BracketRight")) {
            event.stopPropagation();
            event.preventDefault();
            onLeave();
        }
    };
    return (
        <div class="session">
            <div class="buttons">
                <button type="button" class="quiet" onClick={() => frame.current?.parentElement?.requestFullscreen()}>
                    Full screen
                </button>
                <span class="muted" role="status">
                    {ending ? <Message text={ending} /> : "Press Ctrl-] to disconnect."}
                </span>
            </div>
            {viewer?.press && <Keys press={viewer.press} />}
            <div class={`guest ${channel}`} ref={frame} onKeyDownCapture={leave} />
        </div>
    );
}
