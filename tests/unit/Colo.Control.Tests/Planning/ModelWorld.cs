using Colo.Contracts;

namespace Colo.Control.Tests.Planning;

/// <summary>
/// A minimal model of agents, links, a record and a guest, in which wrong decisions violate invariants. A write is a number. A replica's
/// content is the highest number it holds. Two agents without a node list model one machine. Three with a list model a cluster.
/// </summary>
internal sealed class ModelWorld
{
    private static readonly TimeSpan Tick = TimeSpan.FromSeconds(1);
    private readonly Dictionary<string, TimeSpan> silent = new(StringComparer.Ordinal);
    private readonly Dictionary<long, string> writerOfTerm = [];
    private readonly Dictionary<string, TimeSpan> hanging = new(StringComparer.Ordinal);
    private readonly bool manual;
    private readonly bool cluster;
    private string? observedPrimaryNode;

    public ModelWorld(bool manual, bool cluster = false)
    {
        this.manual = manual;
        this.cluster = cluster;
        Agents = [new ModelAgent("node-a"), new ModelAgent("node-b"), .. cluster ? [new ModelAgent("node-c")] : Array.Empty<ModelAgent>()];
        foreach (ModelAgent agent in Agents)
        {
            silent[agent.Node] = TimeSpan.Zero;
        }
    }

    public ModelAgent[] Agents { get; }

    public VolumeRecord? Record { get; private set; }

    public VolumeIntent Intent { get; set; } = VolumeIntent.None;

    public string PrimaryNode { get; set; } = "";

    public int Acknowledged { get; private set; }

    public bool LossWasAccepted { get; private set; }

    public VolumePlan? LastPlan { get; private set; }

    private int nextWrite;

    private bool linkUp = true;

    public ModelAgent this[string node] => Agents.Single(a => a.Node == node);

    public void Time()
    {
        foreach (ModelAgent agent in Agents)
        {
            silent[agent.Node] = agent.Answers ? TimeSpan.Zero : silent[agent.Node] + Tick;
            hanging[agent.Node] = agent.DiskHangs ? hanging.GetValueOrDefault(agent.Node) + Tick : TimeSpan.Zero;
        }
    }

    /// <summary>Removes the machine and its Node object for long enough to count as permanent.</summary>
    public void Decommission(ModelAgent agent)
    {
        Kill(agent);
        agent.Listed = false;
        silent[agent.Node] += Replacement.GoneGrace;
    }

    /// <summary>
    /// Plans, then does at most <paramref name="actionsBeforeDeath"/> of the actions, because the control plane may crash at any point.
    /// </summary>
    public void Reconcile(int actionsBeforeDeath)
    {
        ReplicatedVolumeSpec spec = Given.Spec(manual ? FailoverMode.Manual : FailoverMode.Automatic);
        spec = spec with { Placement = spec.Placement with { PrimaryNode = PrimaryNode } };
        VolumeInput input = new(Given.Uid, spec, Record, [.. Agents.Select(View)], Intent)
        {
            Candidates = cluster ? [.. Agents.Where(a => a.Listed).Select(Facts)] : null,
            PrimaryNodeBefore = observedPrimaryNode,
        };
        VolumePlan plan = VolumePlanner.Plan(input);
        ActionRules.Check(input, plan);
        LastPlan = plan;
        RequirePromotionsOfTheRecorded(plan);
        Intent = Intent with
        {
            SwitchOverTo = plan.Switchover is { Step: SwitchoverStep.NotReady or SwitchoverStep.Done } ? null : Intent.SwitchOverTo,
            Resync = plan.Rebuild is { Step: RebuildStep.Refused } ? null : Intent.Resync,
        };
        observedPrimaryNode = Record is null ? null
            : observedPrimaryNode is null || PrimaryNode.Length == 0 || PrimaryNode == Record.Primary ? PrimaryNode
            : observedPrimaryNode;
        foreach (VolumeAction action in plan.Actions.Take(actionsBeforeDeath))
        {
            if (!Do(action, plan))
            {
                return;
            }

            if (plan.State == VolumeState.Rebuilding
                && action is VolumeAction.DeleteReplica or VolumeAction.StartPrimary or VolumeAction.AttachSecondary)
            {
                Intent = Intent with { Resync = null };
            }
        }
    }

    private void RequirePromotionsOfTheRecorded(VolumePlan plan)
    {
        VolumeRecord? named = Record;
        foreach (VolumeAction action in plan.Actions)
        {
            named = action is VolumeAction.ReplaceRecord replace ? replace.Next : named;
            if (action is VolumeAction.Promote promote && (promote.Node, promote.Term) != (named?.Primary, named?.Term))
            {
                throw new InvalidOperationException(
                    $"{promote.Node} is asked to serve under term {promote.Term} while the record is {named}");
            }
        }
    }

    public void GuestWrite(ModelAgent at)
    {
        if (!at.Answers || at.DiskHangs || !at.Opened || at.Role != Role.Primary || !View(at).Serves)
        {
            return;
        }

        int write = ++nextWrite;
        at.Content = write;
        ModelAgent? peer = Peer(at);
        if (at.State == ReplicaState.Running || at.State == ReplicaState.Syncing)
        {
            ModelAgent? bound = at.Move is { State: MoveState.Bound } move ? this[move.Node] : null;
            if (at.Connected && peer is not null && Is(peer, Role.Secondary, at.Term) && bound?.Answers != false)
            {
                bound?.Content = write;
                peer.Content = at.State == ReplicaState.Running ? write : peer.Content;
                Acknowledge(at, write);
                return;
            }

            at.Connected = false;
        }

        // Degrade: update the record before acknowledging. This fails if the record has another term or primary.
        if (Record!.Term != at.Term || Record.Primary != at.Node)
        {
            at.State = ReplicaState.Fenced;
            return;
        }

        MarkStale();
        at.State = at.State is ReplicaState.FailingOver or ReplicaState.Prepared ? at.State : ReplicaState.Degraded;
        Acknowledge(at, write);
    }

    public void Restart(ModelAgent agent)
    {
        if (agent.Up)
        {
            return;
        }

        agent.Up = true;
        agent.Frozen = false;
        agent.Connected = false;
        if (!agent.Opened)
        {
            return;
        }

        agent.State = agent.Role == Role.Secondary ? ReplicaState.Prepared
            : Record!.Term == agent.Term && Record.Primary == agent.Node ? ReplicaState.Prepared
            : ReplicaState.Fenced;
    }

    public void Kill(ModelAgent agent)
    {
        agent.Up = false;
        Disconnect(agent);
    }

    public void CutLink()
    {
        linkUp = false;
        foreach (ModelAgent agent in Agents)
        {
            agent.Connected = false;
        }
    }

    public void MendLink()
    {
        linkUp = true;

        // The primary reconnects by itself, and must then resync the missed writes.
        foreach (ModelAgent agent in Agents.Where(
            a => a is { Answers: true, Role: Role.Primary, State: ReplicaState.Running, Connected: false }))
        {
            agent.State = ReplicaState.Degraded;
        }
    }

    public void FinishWork()
    {
        foreach (ModelAgent agent in Agents.Where(a => a.Answers && a.Opened && a.Role == Role.Primary))
        {
            if (agent.State == ReplicaState.FailingOver)
            {
                agent.State = ReplicaState.Degraded;
            }

            ModelAgent? peer = Peer(agent);
            if (agent.State == ReplicaState.Syncing && agent.Connected && peer is { Answers: true } && peer.Term == agent.Term
                && Record!.Term == agent.Term)
            {
                // Like the real agent, the primary uses its own peer, even if the record has since named another node.
                peer.Content = agent.Content;
                Record = Record with { Secondary = peer.Node, SecondaryState = SecondaryState.InSync };
                agent.State = ReplicaState.Running;
            }
            else if (agent.State == ReplicaState.Syncing && !agent.Connected)
            {
                agent.State = ReplicaState.Degraded;
            }
        }
    }

    public void Heal()
    {
        foreach (ModelAgent agent in Agents)
        {
            (agent.Frozen, agent.DiskHangs, agent.Listed) = (false, false, true);
            (agent.Cordoned, agent.Excluded) = (agent.Cordoned && Record is not null, agent.Excluded && Record is not null);
            Restart(agent);
        }

        MendLink();
        FinishWork();
        Time();
    }

    private ObservedReplica View(ModelAgent agent) => !agent.Answers
        ? new ObservedReplica(agent.Node, silent[agent.Node] > TimeSpan.Zero ? silent[agent.Node] : TimeSpan.FromMilliseconds(1))
        : new ObservedReplica(agent.Node, TimeSpan.Zero)
        {
            Role = agent.Opened ? agent.Role : Role.None,
            State = agent.Opened ? agent.State : ReplicaState.Absent,
            Term = agent.Opened ? agent.Term : 0,
            Connected = agent.Connected,
            PeerNode = agent.Opened ? agent.PeerNode : null,
            Move = agent.Connected ? agent.Move : null,
            PoolFailingFor = agent.DiskHangs ? hanging.GetValueOrDefault(agent.Node) : null,
        };

    private NodeFacts Facts(ModelAgent agent) => new(agent.Node)
    {
        AgentAnswers = agent.Answers,
        Schedulable = !agent.Cordoned,
        Excluded = agent.Excluded,
        Pools = new Dictionary<string, PoolFacts>(StringComparer.Ordinal) { ["default"] = new(long.MaxValue, !agent.DiskHangs) },
    };

    private ModelAgent? Peer(ModelAgent agent) => Agents.FirstOrDefault(a => a.Node == agent.PeerNode);

    /// <summary>Closes both ends of the agent's connection.</summary>
    private void Disconnect(ModelAgent agent)
    {
        foreach (ModelAgent other in Agents.Where(a => Replicates(a, agent) || Replicates(agent, a)))
        {
            other.Connected = false;
        }

        (agent.Connected, agent.Move) = (false, null);

        static bool Replicates(ModelAgent from, ModelAgent to) => from.PeerNode == to.Node || from.Move?.Node == to.Node;
    }

    private void MarkStale() =>
        Record = Record! with { SecondaryState = Record.Secondary.Length == 0 ? SecondaryState.None : SecondaryState.Stale };

    private void Acknowledge(ModelAgent at, int write)
    {
        Acknowledged = write;
        if (!writerOfTerm.TryAdd(at.Term, at.Node) && writerOfTerm[at.Term] != at.Node)
        {
            throw new InvalidOperationException($"{at.Node} and {writerOfTerm[at.Term]} both acknowledged writes under term {at.Term}");
        }
    }

    private bool Do(VolumeAction action, VolumePlan plan) => action switch
    {
        VolumeAction.CreateRecord create => Change(Record is null, () => Record = create.Record),
        VolumeAction.ReplaceRecord replace => Change(Record == replace.Expected, () => Replace(replace, plan)),
        VolumeAction.PreparePrimary prepare =>
            Change(MayPrepare(this[prepare.Node], prepare.Term) && (this[prepare.Node].Exists || !prepare.MustExist),
            () =>
            {
                RequireEveryWrite(this[prepare.Node]);
                Open(this[prepare.Node], Role.Primary, prepare.Term);
            }),
        VolumeAction.CheckCandidate check => MayPrepare(this[check.Node], check.Term) && this[check.Node].Exists,
        VolumeAction.PrepareSecondary prepare =>
            Change(MayPrepare(this[prepare.Node], prepare.Term) && (this[prepare.Node].Exists || !prepare.MustExist),
            () => Open(this[prepare.Node], Role.Secondary, prepare.Term)),
        VolumeAction.StartSecondary start =>
            Change(Is(this[start.Node], Role.Secondary, start.Term), () => this[start.Node].State = ReplicaState.Running),
        VolumeAction.StartPrimary start => Join(this[start.Node], start.SecondaryNode, start.Term),
        VolumeAction.AttachSecondary attach => Join(this[attach.Node], attach.SecondaryNode, attach.Term),
        VolumeAction.DetachSecondary detach => Change(Is(this[detach.Node], Role.Primary, detach.Term) && Record!.Term == detach.Term, () =>
        {
            MarkStale();
            this[detach.Node].State = ReplicaState.Degraded;
            Disconnect(this[detach.Node]);
        }),
        VolumeAction.MoveSecondary move => Move(this[move.Node], this[move.PeerNode], move),
        VolumeAction.DeleteReplica delete => Change(MayPrepare(this[delete.Node], delete.Term), () => Delete(this[delete.Node])),
        VolumeAction.Checkpoint checkpoint => Is(this[checkpoint.Node], Role.Primary, checkpoint.Term) && this[checkpoint.Node].Connected,
        VolumeAction.HoldWrites hold => Change(Is(this[hold.Node], Role.Primary, hold.Term), () =>
        {
            this[hold.Node].Opened = false;
            Disconnect(this[hold.Node]);
        }),
        VolumeAction.Promote promote => Change(MayPromote(promote), () => PromoteNow(this[promote.Node], promote.Term)),
        VolumeAction.FindReplica => false, // No pool of the model comes late.
        _ => throw new InvalidOperationException($"the model has no {action}"),
    };

    private void Replace(VolumeAction.ReplaceRecord replace, VolumePlan plan)
    {
        bool sameTerm = replace.Next.Term == Record!.Term && replace.Next.Primary == Record.Primary;
        if (replace.Next.Term <= Record.Term && !sameTerm)
        {
            throw new InvalidOperationException($"{Record} became {replace.Next}");
        }

        bool staysTrue = replace.Next.SecondaryState == Record.SecondaryState
            && (replace.Next.Secondary == Record.Secondary || this[replace.Next.Secondary].Content >= Acknowledged);
        if (sameTerm && replace.Next.SecondaryState != SecondaryState.Syncing && !staysTrue)
        {
            throw new InvalidOperationException(
                $"{replace.Next.Secondary} was recorded as {replace.Next.SecondaryState} by the control plane");
        }

        bool accepted = plan.Failover is { LosesWrites: true };
        if (replace.Next.Primary != Record.Primary && Record.SecondaryState != SecondaryState.InSync && !accepted)
        {
            throw new InvalidOperationException($"{replace.Next.Primary} was recorded as primary while {Record.SecondaryState}");
        }

        LossWasAccepted |= accepted;
        Record = replace.Next;
    }

    private void PromoteNow(ModelAgent agent, long term)
    {
        RequireEveryWrite(agent);
        agent.Role = Role.Primary;
        agent.Term = term;
        agent.State = ReplicaState.FailingOver;
        Disconnect(agent);
    }

    private void RequireEveryWrite(ModelAgent agent)
    {
        if (agent.Content < Acknowledged && !LossWasAccepted)
        {
            throw new InvalidOperationException($"{agent.Node} became primary with write {agent.Content}; {Acknowledged} was acknowledged");
        }
    }

    /// <summary>Data loss that the user accepted takes effect as soon as a copy is deleted.</summary>
    private void Delete(ModelAgent agent)
    {
        if (agent.Node == Record!.Primary || (agent.Node == Record.Secondary && Record.SecondaryState == SecondaryState.InSync))
        {
            throw new InvalidOperationException($"the replica of {agent.Node} was deleted while the record is {Record}");
        }

        Disconnect(agent);
        (agent.Opened, agent.Exists, agent.Content, agent.PeerNode) = (false, false, 0, null);
    }

    private bool MayPromote(VolumeAction.Promote promote) =>
        Is(this[promote.Node], Role.Secondary, this[promote.Node].Term) && this[promote.Node].State == ReplicaState.Running
            && Record!.Term == promote.Term && Record.Primary == promote.Node;

    private static bool MayPrepare(ModelAgent agent, long term) => agent.Answers && agent.Term <= term;

    private static bool Is(ModelAgent agent, Role role, long term) =>
        agent.Answers && agent.Opened && agent.Role == role && agent.Term == term;

    private void Open(ModelAgent agent, Role role, long term)
    {
        agent.Exists = true;
        agent.Opened = true;
        agent.Role = role;
        agent.Term = term;
        agent.State = ReplicaState.Prepared;
        agent.PeerNode = agent.Node == Record!.NextSecondary ? null : agent.PeerNode;
        Disconnect(agent);
    }

    private bool Move(ModelAgent agent, ModelAgent peer, VolumeAction.MoveSecondary move)
    {
        if (!Is(agent, Role.Primary, move.Term) || !agent.Connected)
        {
            return false;
        }

        if (move.Step == MoveStep.End)
        {
            return Change(agent.Move is not null, () =>
            {
                this[peer.Node == agent.PeerNode ? agent.Move!.Node : agent.PeerNode!].Connected = false;
                (agent.PeerNode, agent.Move) = (peer.Node, null);
            });
        }

        return Change(Is(peer, Role.Secondary, move.Term) && peer.State == ReplicaState.Running, () =>
        {
            agent.Move = new() { Node = peer.Node, State = move.Step == MoveStep.Bind ? MoveState.Bound : MoveState.Copied };
            (peer.Content, peer.Connected) = (agent.Content, true);
        });
    }

    private bool Join(ModelAgent agent, string secondary, long term)
    {
        ModelAgent peer = this[secondary];
        bool attached = agent.Connected && agent.State is ReplicaState.Running or ReplicaState.Syncing;
        if (attached || !Is(agent, Role.Primary, term) || !Is(peer, Role.Secondary, term) || peer.State != ReplicaState.Running
            || !linkUp ||
            Record!.Term != term)
        {
            return false;
        }

        Record = Record with { Secondary = secondary, SecondaryState = SecondaryState.Syncing };
        (agent.PeerNode, agent.Move) = (secondary, null);
        agent.Connected = peer.Connected = true;
        agent.State = ReplicaState.Syncing;
        return true;
    }

    private static bool Change(bool allowed, Action change)
    {
        if (allowed)
        {
            change();
        }

        return allowed;
    }
}
