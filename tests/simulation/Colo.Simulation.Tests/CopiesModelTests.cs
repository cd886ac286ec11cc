using Colo.Contracts;

namespace Colo.Simulation.Tests;

/// <summary>
/// Visits every state of a model of src/Colo.Replication/COPIES.md: the real record, three nodes, two writes and a few faults or changes.
/// Each write has its own block, so a disk, a journal and an absence are sets of bits. The simulator covers lost caches.
/// </summary>
public sealed class CopiesModelTests(ITestOutputHelper output)
{
    private const string LostWrite = "a copy that may serve lacks an acknowledged write";
    private const string TwoPrimaries = "a former primary acknowledges a write that began after the takeover";
    private const string Unequal = "a copy differs from its primary when it joins";

    public enum Flaw
    {
        None,
        TwoOfThree,
        SurvivorsTakenAsEqual,
        SurvivorsJournalIgnored,
        LocalWriteBeforeStale,
        NoGenerationAfterLeaving,
        LateInSyncNotCancelled,
        PartnersJournalNarrowsAbsence,
        AbsenceNotMarked,
        TermNotStored,
    }

    [Fact]
    public void The_protocol_keeps_its_invariants_through_any_two_events() => SearchAll(events: 2);

    /// <summary>This visits millions of states, and needs 2 GiB of memory.</summary>
    [Fact, Trait("Run", "faults")]
    public void The_protocol_keeps_its_invariants_through_any_three_events() => SearchAll(events: 3);

    [Theory]
    [InlineData(Flaw.TwoOfThree, LostWrite)]
    [InlineData(Flaw.SurvivorsTakenAsEqual, Unequal)]
    [InlineData(Flaw.SurvivorsJournalIgnored, Unequal)]
    [InlineData(Flaw.LocalWriteBeforeStale, Unequal)]
    [InlineData(Flaw.NoGenerationAfterLeaving, Unequal)]
    [InlineData(Flaw.LateInSyncNotCancelled, LostWrite)]
    [InlineData(Flaw.PartnersJournalNarrowsAbsence, Unequal)]
    [InlineData(Flaw.AbsenceNotMarked, Unequal)]
    [InlineData(Flaw.TermNotStored, TwoPrimaries)]
    public void A_wrong_variant_breaks_an_invariant(Flaw flaw, string invariant)
    {
        string? found = new Model(flaw, events: 3).Search(invariant);

        output.WriteLine(found ?? "");
        found.ShouldNotBeNull();
    }

    private void SearchAll(byte events)
    {
        Model model = new(Flaw.None, events);

        model.Search(LostWrite, TwoPrimaries, Unequal).ShouldBeNull();

        output.WriteLine($"{model.States} states");
        model.Taken.ShouldBe(Enum.GetValues<Step>(), ignoreOrder: true);
    }

    private enum Step
    {
        Write, Forward, WriteLocally, Acknowledge, Settle, RecordStale, Continue, Promote, Rejoin, CatchUp, CompareAll, SendInSync,
        InSyncArrives, LoseLink, Crash, FailOver, Add, Remove,
    }

    private enum Phase : byte
    {
        Secondary,
        Restarted,
        Serving,

        /// <summary>The record calls the failed peers Stale. The primary has not begun its generation yet.</summary>
        Leaving,
    }

    /// <summary>The blocks that a copy may lack if it returns with this generation. Generation 0 means that there is no absence.</summary>
    private readonly record struct Absence(byte Generation, byte Blocks);

    /// <summary>Peers, Failed and Confirmed are sets of nodes. Next and Previous are the absences of the two other nodes.</summary>
    private readonly record struct Node(
        byte Disk, byte Journal, byte Term, byte Generation, Phase Phase = Phase.Secondary, bool WasPrimary = false, byte Peers = 0,
        byte Failed = 0, byte Flight = 0, byte Confirmed = 0, bool IsFlightLate = false, Absence Next = default, Absence Previous = default)
    {
        public Node Stopped => new(Disk, Journal, Term, Generation, WasPrimary: WasPrimary);
    }

    /// <summary>Pending is the node for which an update to InSync is on its way, as a set. Any other update makes that one fail.</summary>
    private readonly record struct State(
        Node A, Node B, Node C, short Record, byte Events, byte Begun = 0, byte Acknowledged = 0, byte Pending = 0, string? Broken = null)
    {
        public Node this[int node] => node == 0 ? A : node == 1 ? B : C;

        public byte NewGeneration => (byte)(Math.Max(A.Generation, Math.Max(B.Generation, C.Generation)) + 1);

        public State With(int node, Node value) =>
            node == 0 ? this with { A = value } : node == 1 ? this with { B = value } : this with { C = value };
    }

    private sealed class Model(Flaw flaw, byte events)
    {
        private const byte AllBlocks = 0b11;

        private static readonly string[] Names = ["a", "b", "c"];

        private readonly List<(VolumeRecord Record, int Primary, int Candidates)> records = [];
        private readonly Dictionary<VolumeRecord, short> numbers = [];
        private readonly Dictionary<State, (int From, Step Step, byte Node, byte Peer)> seen = [];
        private readonly List<State> queue = [];
        private int current = -1;

        public int States => queue.Count;

        public HashSet<Step> Taken { get; } = [];

        /// <summary>Returns the broken invariant with a shortest way to it, or null.</summary>
        public string? Search(params string[] invariants)
        {
            VolumeRecord first = new VolumeRecord("5eed0000-0000-4000-8000-000000000001", 1, "a", "b", SecondaryState.InSync)
                .WithAdded("c").WithState("c", SecondaryState.InSync);
            Node empty = new(0, 0, Term: 1, Generation: 1);
            Node primary = empty with { Phase = Phase.Serving, WasPrimary = true, Peers = 0b110 };
            queue.Add(new(primary, empty, empty, NumberOf(first), events));
            seen[queue[0]] = (-1, default, 0, 0);
            for (current = 0; current < queue.Count; current++)
            {
                State state = queue[current];
                (_, int recorded, int candidates) = records[state.Record];
                bool lacksWrite = Members(candidates | Bit(recorded)).Any(node => (state.Acknowledged & ~state[node].Disk) != 0);
                if ((state.Broken ?? (lacksWrite ? LostWrite : null)) is { } broken && invariants.Contains(broken))
                {
                    return $"{broken}: {string.Join(", ", WayTo(current))}";
                }

                for (int node = 0; node < Names.Length; node++)
                {
                    Start(state, node);
                    Request(state, node);
                    Leave(state, node);
                    Attach(state, node);
                    Disturb(state, node);
                }
            }

            return null;
        }

        private static byte Bit(int node) => (byte)(1 << node);

        private static IEnumerable<int> Members(int set) => Enumerable.Range(0, Names.Length).Where(node => (set & Bit(node)) != 0);

        private static byte Copied(byte from, byte to, int blocks) => (byte)((to & ~blocks) | (from & blocks));

        private static Absence AbsenceOf(State state, int p, int q) => q == (p + 1) % 3 ? state[p].Next : state[p].Previous;

        private static State WithAbsence(State state, int p, int q, Absence absence) =>
            state.With(p, q == (p + 1) % 3 ? state[p] with { Next = absence } : state[p] with { Previous = absence });

        /// <summary>The connections of other primaries to this node end. A request on them has no effect any more.</summary>
        private static State CutOff(State state, int node) => Members(~Bit(node)).Aggregate(
            state, (all, p) => all.With(p, all[p] with { Failed = (byte)(all[p].Failed | (all[p].Peers & Bit(node))) }));

        private static State BeginGeneration(State state, int nodes)
        {
            byte generation = state.NewGeneration;
            return Members(nodes).Aggregate(state, (all, node) => all.With(node, all[node] with { Generation = generation }));
        }

        private void Start(State state, int p)
        {
            (VolumeRecord record, int primary, int candidates) = records[state.Record];
            Node own = state[p];
            if (p != primary || (own.Term == record.Term && own.Phase != Phase.Restarted))
            {
                return;
            }

            // A primary without a journal has only its activity log, which names every block.
            bool isTakeover = own.Term < record.Term;
            Absence absence = new(own.Generation, own.Journal);
            byte term = (byte)record.Term;
            Node started = own.Stopped with { Phase = Phase.Serving, WasPrimary = true, Term = term, Next = absence, Previous = absence };
            State serving = flaw == Flaw.TermNotStored ? state.With(p, started) : CutOff(state.With(p, started), p);
            Reach(BeginGeneration(ByPrimary(serving, record.WithoutCandidates()), Bit(p)), Step.Promote, p);
            foreach (int q in Members(isTakeover ? 0 : candidates))
            {
                byte disk = Copied(state[q].Disk, own.Disk, state[q].Journal);
                absence = flaw == Flaw.PartnersJournalNarrowsAbsence ? absence with { Blocks = state[q].Journal } : absence;
                State next = serving.With(p, started with { Disk = disk, Peers = Bit(q), Next = absence, Previous = absence });
                next = WithAbsence(ByPrimary(next, record.WithoutCandidates(except: Names[q])), p, q, default);
                Reach(BeginGeneration(next, Bit(p) | Bit(q)) with { Broken = disk == state[q].Disk ? null : Unequal }, Step.Rejoin, p, q);
            }
        }

        private void Request(State state, int p)
        {
            Node own = state[p];
            if (own is { Phase: Phase.Serving, Flight: 0 })
            {
                Begin(state, p);
            }

            if (own.Flight == 0)
            {
                return;
            }

            // A request may still arrive after its link has failed, until the peer has stored a newer term.
            foreach (int q in Members(own.Peers & ~own.Confirmed).Where(q => state[q].Term <= own.Term || flaw == Flaw.TermNotStored))
            {
                Node peer = state[q] with { Disk = (byte)(state[q].Disk | own.Flight), Journal = (byte)(state[q].Journal | own.Flight) };
                byte confirmed = (byte)(own.Confirmed | (Bit(q) & ~own.Failed));
                Reach(state.With(q, peer).With(p, own with { Confirmed = confirmed }), Step.Forward, p, q);
            }

            int missing = flaw == Flaw.TwoOfThree && own.Confirmed != 0 ? 0 : own.Peers & ~own.Confirmed;
            if ((flaw == Flaw.LocalWriteBeforeStale ? missing & ~own.Failed : missing) == 0)
            {
                Reach(state.With(p, own with { Disk = (byte)(own.Disk | own.Flight) }), Step.WriteLocally, p);
            }

            if (missing == 0 && (own.Disk & own.Flight) != 0)
            {
                State done = state.With(p, own with { Flight = 0, Confirmed = 0, IsFlightLate = false });
                done = done with { Acknowledged = (byte)(state.Acknowledged | own.Flight) };
                Reach(own.IsFlightLate ? done with { Broken = TwoPrimaries } : done, Step.Acknowledge, p);
            }
        }

        /// <summary>An idle primary begins a write, or a sync point shortens the journal of one copy.</summary>
        private void Begin(State state, int p)
        {
            Node own = state[p];
            foreach (int q in Members(own.Failed == 0 && own.Peers != 0 ? own.Peers | Bit(p) : 0))
            {
                Reach(state.With(q, state[q] with { Journal = 0 }), Step.Settle, p, q);
            }

            if (state.Begun != AllBlocks)
            {
                byte block = (byte)(state.Begun + 1);
                Absence Marked(Absence absence) => absence.Generation == 0 || flaw == Flaw.AbsenceNotMarked
                    ? absence
                    : absence with { Blocks = (byte)(absence.Blocks | block) };
                Node writing = own with
                {
                    Flight = block,
                    Journal = (byte)(own.Journal | block),
                    IsFlightLate = Members(~0).Any(node => state[node].Term > own.Term),
                    Next = Marked(own.Next),
                    Previous = Marked(own.Previous),
                };
                Reach(state.With(p, writing) with { Begun = (byte)(state.Begun | block) }, Step.Write, p);
            }
        }

        private void Leave(State state, int p)
        {
            (VolumeRecord record, _, int candidates) = records[state.Record];
            Node own = state[p];
            if (own is { Phase: Phase.Serving, Failed: not 0 } && own.Term == record.Term)
            {
                int kept = own.Peers & ~own.Failed & candidates;
                VolumeRecord stale = record.WithoutCandidates(except: Members(kept).Select(q => Names[q]).FirstOrDefault());
                State next = stale == record && flaw == Flaw.LateInSyncNotCancelled ? state : ByPrimary(state, stale);
                foreach (int q in Members(own.Peers & ~kept))
                {
                    next = WithAbsence(next, p, q, new(state[q].Generation, own.Journal));
                }

                Reach(next.With(p, next[p] with { Phase = Phase.Leaving, Peers = (byte)kept, Failed = 0 }), Step.RecordStale, p);
            }
            else if (own.Phase == Phase.Leaving)
            {
                // A peer that has failed meanwhile gets no announcement, and leaves next.
                bool begins = own.Failed == 0 && (flaw != Flaw.NoGenerationAfterLeaving || own.Peers == 0);
                State next = state.With(p, own with { Phase = Phase.Serving });
                Reach(begins ? BeginGeneration(next, own.Peers | Bit(p)) : next, Step.Continue, p);
            }
        }

        private void Attach(State state, int p)
        {
            (VolumeRecord record, int primary, int candidates) = records[state.Record];
            Node own = state[p];
            foreach (int q in Members(p == primary ? state.Pending : 0))
            {
                Reach(ByPrimary(state, record.WithState(Names[q], SecondaryState.InSync)), Step.InSyncArrives, p, q);
            }

            if (own is not { Phase: Phase.Serving, Failed: 0 } || own.Term != record.Term)
            {
                return;
            }

            foreach (int q in Members(~Bit(p) & ~candidates).Where(q => record.ReplicatesTo(Names[q])))
            {
                if ((own.Peers & Bit(q)) != 0)
                {
                    Reach(state with { Pending = Bit(q) }, Step.SendInSync, p, q);
                }
                else if (own.Flight == 0 && (own.Peers & ~candidates) == 0)
                {
                    CatchUp(ByPrimary(state, record.WithState(Names[q], SecondaryState.Syncing)), p, q);
                }
            }
        }

        private void CatchUp(State state, int p, int q)
        {
            (Node own, Node peer, Absence absence) = (state[p], state[q], AbsenceOf(state, p, q));

            // A former primary may have lost its journal, and a copy that left this primary needs none.
            bool isSurvivor = peer.Term < own.Term && !peer.WasPrimary;
            int blocks = absence.Generation != peer.Generation ? AllBlocks
                : !isSurvivor || flaw == Flaw.SurvivorsJournalIgnored ? absence.Blocks
                : flaw == Flaw.SurvivorsTakenAsEqual ? own.Disk & state.Acknowledged
                : absence.Blocks | peer.Journal;
            byte disk = Copied(own.Disk, peer.Disk, blocks);
            State next = CutOff(state, q).With(q, new(disk, AllBlocks, own.Term, own.Generation));
            next = WithAbsence(next.With(p, own with { Peers = (byte)(own.Peers | Bit(q)) }), p, q, default);
            next = own.Peers == 0 ? BeginGeneration(next, Bit(p) | Bit(q)) : next;
            Step step = absence.Generation == peer.Generation ? Step.CatchUp : Step.CompareAll;
            Reach(next with { Broken = disk == own.Disk ? null : Unequal }, step, p, q);
        }

        /// <summary>The faults, and the changes by the control plane. That may take a primary for dead while it serves.</summary>
        private void Disturb(State before, int q)
        {
            if (before.Events == 0)
            {
                return;
            }

            State state = before with { Events = (byte)(before.Events - 1) };
            (VolumeRecord record, int primary, int candidates) = records[state.Record];
            Node restarted = state[q].Stopped with { Journal = AllBlocks, Phase = q == primary ? Phase.Restarted : Phase.Secondary };
            Reach(CutOff(state.With(q, restarted), q), Step.Crash, q);
            if (q == primary)
            {
                return;
            }

            Reach(CutOff(state, q), Step.LoseLink, q);
            if ((candidates & Bit(q)) != 0)
            {
                Reach(Stored(state, record.TakenOver(Names[q], SecondaryState.InSync)), Step.FailOver, q);
            }

            bool isMember = record.ReplicatesTo(Names[q]);
            Reach(Stored(state, isMember ? record.Without(Names[q]) : record.WithAdded(Names[q])), isMember ? Step.Remove : Step.Add, q);
        }

        private State ByPrimary(State state, VolumeRecord next)
        {
            records[state.Record].Record.PrimaryMayChangeTo(next).ShouldBeTrue();
            return Stored(state, next);
        }

        private State Stored(State state, VolumeRecord next) => state with { Record = NumberOf(next), Pending = 0 };

        private short NumberOf(VolumeRecord record)
        {
            if (!numbers.TryGetValue(record, out short number))
            {
                (record.SecondaryState == SecondaryState.InSync).ShouldBe(record.Candidates.Count > 0, "copies in sync come first");
                numbers[record] = number = (short)records.Count;
                records.Add((record, Names.IndexOf(record.Primary), record.Candidates.Sum(node => Bit(Names.IndexOf(node)))));
            }

            return number;
        }

        private void Reach(State next, Step step, int node, int? peer = null)
        {
            if (seen.TryAdd(next, (current, step, (byte)node, (byte)(peer ?? node))))
            {
                queue.Add(next);
                Taken.Add(step);
            }
        }

        private IEnumerable<string> WayTo(int index) => seen[queue[index]] is ( >= 0 and var from, var step, var node, var peer)
            ? WayTo(from).Append(node == peer ? $"{step} {Names[node]}" : $"{step} {Names[node]}>{Names[peer]}")
            : [];
    }
}
