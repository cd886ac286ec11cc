using Colo.Contracts;

namespace Colo.Control.Tests.Planning;

/// <summary>
/// A minimal model of agents, links, a record and a guest, in which wrong decisions violate invariants. A write is a number. A replica's
/// content is the highest number it holds. Two agents without a node list model one machine. More with a list model a cluster.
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

    public ModelWorld(bool manual, int nodes = 2)
    {
        this.manual = manual;
        cluster = nodes > 2;
        Agents = [.. "abcd".Take(nodes).Select(letter => new ModelAgent($"node-{letter}"))];
        foreach (ModelAgent agent in Agents)
        {
            silent[agent.Node] = TimeSpan.Zero;
        }
    }

    public ModelAgent[] Agents { get; }

    public VolumeRecord? Record { get; private set; }

    public VolumeIntent Intent { get; set; } = VolumeIntent.None;

    public string PrimaryNode { get; set; } = "";

    /// <summary>Null: two copies with checkpoints.</summary>
    public int? Replicas { get; set; }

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
        spec = Replicas is { } replicas ? spec with { Replicas = replicas, Checkpoint = new() } : spec;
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
        if (at.State is ReplicaState.Running or ReplicaState.Syncing && TryReplicate(at, write))
        {
            Acknowledge(at, write);
            return;
        }

        Disconnect(at);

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

    /// <summary>A peer in sync that fails is recorded as Stale first. The last one makes the primary degrade.</summary>
    private bool TryReplicate(ModelAgent at, int write)
    {
        bool Works(string node) => Is(this[node], Role.Secondary, at.Term) && this[node].Connected;
        string[] bound = [.. at.Further.Where(peer => peer.Value).Select(peer => peer.Key).Prepend(at.PeerNode!)];
        if (!at.Connected || !bound.All(Works))
        {
            if (at.State != ReplicaState.Running || bound.FirstOrDefault(Works) is not { } kept || !TryKeepOnly(at, kept))
            {
                return false;
            }

            bound = [kept];
        }

        at.Further.Keys.Where(node => !Works(node)).ToList().ForEach(node => at.Further.Remove(node));
        Array.ForEach(at.State == ReplicaState.Running ? bound : [], node => this[node].Content = write);
        return true;
    }

    private bool TryKeepOnly(ModelAgent at, string kept)
    {
        if (Record!.Term != at.Term || !Record.IsInSync(kept))
        {
            return false;
        }

        Record = Record.WithoutCandidates(except: kept);
        Disconnect(at);
        (at.PeerNode, at.Connected, this[kept].Connected) = (kept, true, true);
        return true;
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
                peer.Content = agent.Content;
                Record = Record.WithState(peer.Node, SecondaryState.InSync);
                agent.State = ReplicaState.Running;
            }
            else if (agent.State == ReplicaState.Syncing && !agent.Connected)
            {
                agent.State = ReplicaState.Degraded;
            }

            foreach (ModelAgent further in agent.Further.Where(p => !p.Value).Select(p => this[p.Key]).ToArray())
            {
                if (further is { Answers: true, Connected: true } && Record!.Term == agent.Term)
                {
                    (further.Content, agent.Further[further.Node]) = (agent.Content, true);
                    Record = Record.WithState(further.Node, SecondaryState.InSync);
                }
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
            Peers =
            [
                .. agent.Further.Prepend(new(agent.PeerNode ?? "", agent.State == ReplicaState.Running))
                    .Where(peer => agent is { Role: Role.Primary, Connected: true } && peer.Key.Length > 0 && this[peer.Key].Connected)
                    .Select(peer => new PeerReport { Node = peer.Key, Connected = true, Complete = peer.Value }),
            ],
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

    /// <summary>Closes both ends of the agent's connections. A primary notices the loss of a further peer with its next write.</summary>
    private void Disconnect(ModelAgent agent)
    {
        foreach (ModelAgent other in Agents.Where(a => a.Role == Role.Primary ? a.PeerNode == agent.Node : Feeds(agent, a)))
        {
            other.Connected = false;
        }

        agent.Connected = false;
        agent.Further.Clear();

        static bool Feeds(ModelAgent from, ModelAgent to) =>
            from.Role == Role.Primary && from.Term == to.Term && (from.PeerNode == to.Node || from.Further.ContainsKey(to.Node));
    }

    private void MarkStale() => Record = Record!.WithSecondaries(Record.Secondaries.Select(c => c with { State = SecondaryState.Stale }));

    private void RequireTrueRecord()
    {
        if (!LossWasAccepted && Record!.Candidates.FirstOrDefault(node => this[node].Content < Acknowledged) is { } behind)
        {
            throw new InvalidOperationException($"{behind} is recorded as InSync without write {Acknowledged}");
        }
    }

    private void Acknowledge(ModelAgent at, int write)
    {
        Acknowledged = write;
        RequireTrueRecord();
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
        VolumeAction.DetachSecondary detach => Change(
            Is(this[detach.Node], Role.Primary, detach.Term) && Record!.Term == detach.Term,
            () => Detach(this[detach.Node], detach.SecondaryNode)),
        VolumeAction.ApplySettings apply => Change(Is(this[apply.Node], Role.Primary, apply.Term), () => this[apply.Node].PeerNode = null),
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

        bool accepted = plan.Failover is { LosesWrites: true };
        if (replace.Next.Primary != Record.Primary && !Record.IsInSync(replace.Next.Primary) && !accepted)
        {
            throw new InvalidOperationException($"{replace.Next.Primary} was recorded as primary while {Record.SecondaryState}");
        }

        LossWasAccepted |= accepted;
        Record = replace.Next;
        RequireTrueRecord();
    }

    private void PromoteNow(ModelAgent agent, long term)
    {
        RequireEveryWrite(agent);
        Disconnect(agent);
        agent.Role = Role.Primary;
        agent.Term = term;
        agent.State = ReplicaState.FailingOver;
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
        if (agent.Node == Record!.Primary || Record.IsInSync(agent.Node))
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
        Disconnect(agent);
        agent.Exists = true;
        agent.Opened = true;
        agent.Role = role;
        agent.Term = term;
        agent.State = ReplicaState.Prepared;
        agent.PeerNode = role == Role.Primary ? agent.PeerNode : null;
    }

    private void Detach(ModelAgent agent, string node)
    {
        bool wasInSync = agent.Further.GetValueOrDefault(node) || agent.PeerNode == node || Record!.IsInSync(node);
        if (node.Length > 0 && !wasInSync)
        {
            this[node].Connected &= !agent.Further.Remove(node);
            return;
        }

        bool IsAttached(string other) => this[other].Connected && (agent.PeerNode == other || agent.Further.ContainsKey(other));
        if (node.Length == 0 || Record!.Candidates.FirstOrDefault(c => c != node && IsAttached(c)) is not { } kept
            || !TryKeepOnly(agent, kept))
        {
            MarkStale();
            agent.State = ReplicaState.Degraded;
            Disconnect(agent);
        }
    }

    private bool Join(ModelAgent agent, string secondary, long term)
    {
        ModelAgent peer = this[secondary];
        if (!Is(agent, Role.Primary, term) || !Is(peer, Role.Secondary, term) || peer.State != ReplicaState.Running || !linkUp
            || Record!.Term != term || !Record.ReplicatesTo(secondary))
        {
            return false;
        }

        if (agent.Connected && agent.State is ReplicaState.Running or ReplicaState.Syncing)
        {
            return Change(agent.State == ReplicaState.Running && agent.PeerNode != secondary, () =>
            {
                Record = Record.WithState(secondary, SecondaryState.Syncing);
                (agent.Further[secondary], peer.Connected) = (false, true);
            });
        }

        Disconnect(agent);
        Record = Record.WithoutCandidates().WithState(secondary, SecondaryState.Syncing);
        agent.PeerNode = secondary;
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
