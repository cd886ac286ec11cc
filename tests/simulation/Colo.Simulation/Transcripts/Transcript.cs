using System.Globalization;
using System.Text;
using Colo.Contracts;
using Colo.Control;
using Colo.Simulation.Control;
using Colo.Simulation.Engine;
using Colo.Simulation.Faults;
using Colo.Simulation.Guests;
using Colo.Simulation.World;

namespace Colo.Simulation.Transcripts;

/// <summary>Runs the commands of a transcript, and replaces the indented lines with what happens. The usual checks run too.</summary>
internal sealed class Transcript
{
    private const string Shown = "> ", Given = "given: ", Options = "volume: ";

    /// <summary>A command is over when nothing has happened for this long. That exceeds the operator's pause between two looks.</summary>
    private static readonly TimeSpan Quiet = TimeSpan.FromSeconds(4);

    /// <summary>The same for a command that does not involve the operator. It is too short for the primary's timers.</summary>
    private static readonly TimeSpan Moment = TimeSpan.FromMilliseconds(20);
    private static readonly TimeSpan Limit = TimeSpan.FromMinutes(2);

    private readonly SimWorld world;
    private readonly Narrator narrator;
    private readonly SimProcess user;
    private readonly Power power;

    private Transcript(SimWorld world, Narrator narrator) =>
        (this.world, this.narrator, user, power) = (world, narrator, world.NewProcess("user"), new(world));

    private Guest Guest => world.Guests.Single(guest => guest.Node == world.Arbiter.Record!.Primary);

    public static async Task<string> ReplayAsync(string[] lines, TextWriter? live)
    {
        Narrator narrator = new();
        Profile profile = ProfileOf(lines.Single(line => line.StartsWith(Options, StringComparison.Ordinal)));
        using SimWorld world = new(seed: 0, profile, narrator, live);
        narrator.World = world;
        Transcript transcript = new(world, narrator);
        StringBuilder text = new();
        world.Engine.Soon(() => world.Own(transcript.user, transcript.RunAsync(lines, text)));
        await world.Engine.RunAsync();
        Exception? violation = world.Violation;
        await world.KillAllAsync();
        return violation is null ? text.ToString() : throw new InvalidOperationException(text.ToString(), violation);
    }

    private static Profile ProfileOf(string options) => Profile.Plain with
    {
        Copies = options.Contains("three copies", StringComparison.Ordinal) ? 3 : 2,
        HasSpareNode = options.Contains("three nodes", StringComparison.Ordinal),
        HasMoves = options.Contains("three nodes", StringComparison.Ordinal),
        HasSnapshots = options.Contains("snapshots", StringComparison.Ordinal),
        HasChecksums = options.Contains("checksums", StringComparison.Ordinal),
        HasDamage = options.Contains("checksums", StringComparison.Ordinal),
        IsLatestWrite = !options.Contains("LastCheckpoint", StringComparison.Ordinal),
        CheckpointInterval = options.Contains("LastCheckpoint", StringComparison.Ordinal) ? TimeSpan.FromHours(1) : null,
    };

    private async Task RunAsync(string[] lines, StringBuilder text)
    {
        world.Coverage.Counted = (what, _) => Counted(what);
        foreach (string line in lines.Where(line => !line.StartsWith(' ')))
        {
            text.Append(line).Append('\n');
            narrator.IsMuted = !line.StartsWith(Shown, StringComparison.Ordinal);
            if (line.StartsWith(Options, StringComparison.Ordinal))
            {
                await StartAsync();
            }
            else if (line.StartsWith(Shown, StringComparison.Ordinal) || line.StartsWith(Given, StringComparison.Ordinal))
            {
                string[] words = line.Split(' ')[1..];
                await DoAsync(words);
                await SettleAsync(words[0] is "guest" or "show" or "damage" or "cut" or "wait" ? Moment : Quiet);
            }

            narrator.MoveLinesTo(text);
        }

        world.End();
    }

    private async Task StartAsync()
    {
        world.Snapshots.IsCalm = true;
        world.Guests.ToList().ForEach(guest => guest.IsPaused = true);
        world.Start();
        await UntilAsync(() => world.Operator!.Situation == VolumeState.Protected
            && world.Arbiter.Record!.Candidates.Count == world.Profile.Copies - 1);
        await SettleAsync(Quiet);
    }

    private Task SettleAsync(TimeSpan quiet)
    {
        TimeSpan start = world.Engine.Elapsed;
        return UntilAsync(() => world.Engine.Elapsed - start >= quiet && world.Engine.Elapsed - narrator.LastLineAt >= quiet);
    }

    private async Task DoAsync(string[] words)
    {
        switch (words)
        {
            case ["guest", "writes", "block", var block]:
                await Guest.WriteBlockAsync(Number(block));
                break;
            case ["guest", "reads", "block", var block]:
                narrator.Say("guest", $"gets {Narrator.Letter(await Guest.ReadBlockAsync(Number(block)))}");
                break;
            case ["guest", "flushes"]:
                await Guest.FlushAsync();
                break;
            case ["show"]:
                Show(world.Arbiter.Record!);
                break;
            case ["wait", var seconds, "s"]:
                await user.Time.DelayAsync(TimeSpan.FromSeconds(Number(seconds)));
                break;
            case ["restart", "the", "agent", "of", var node]:
                power.Kill(world.Machine(node));
                power.StartAgent(world.Machine(node));
                break;
            case ["kill", "the", "agent", "of", var node]:
                power.Kill(world.Machine(node));
                await UntilAsync(() => world.Arbiter.Record!.Primary != node);
                break;
            case ["start", "the", "agent", "of", var node]:
                power.StartAgent(world.Machine(node));
                break;
            case ["power", "off", var node]:
                power.Off(world.Machine(node));
                await UntilAsync(() => world.Arbiter.Record!.Primary != node);
                break;
            case ["cut", "off", var node]:
                CutOff(node);
                break;
            case ["damage", "block", var block, "of", var node]:
                Damage(world.Machine(node).Medium!, Number(block));
                break;
            case ["switch", "over", "to", var node]:
                world.Intent = world.Intent with { SwitchOverTo = node };
                break;
            case ["evacuate", var node]:
                world.Excluded.Add(node);
                break;
            case ["checkpoint"]:
                world.Intent = world.Intent with { Checkpoint = true };
                break;
            case ["verify"]:
                world.Intent = world.Intent with { Verify = "transcript" };
                break;
            case ["snapshot"]:
                world.Snapshots.Objects.Add(new("transcript", Id: null));
                break;
            default:
                throw new FormatException($"unknown command: {string.Join(' ', words)}");
        }

        await UntilAsync(() => world.Intent == VolumeIntent.None);
    }

    private void Show(VolumeRecord record)
    {
        IEnumerable<string> secondaries = record.Secondaries.Select(copy => $"secondary {copy.Node} is {copy.State}");
        narrator.Say("record", $"term {record.Term}, primary {record.Primary}, {string.Join(", ", secondaries)}");

        // The older generation gets the lower number.
        _ = narrator.NameOf(record.Content);
        foreach (Machine machine in world.Machines.Where(machine => machine.Medium is not null))
        {
            Medium disk = machine.Medium!;
            IEnumerable<string> blocks = Enumerable.Range(0, disk.Blocks).Where(block => disk.Block(block).ContainsAnyExcept((byte)0))
                .Select(block => disk.Damage.IsVisible(block)
                    ? $"block {block} is damaged"
                    : Narrator.Describe((long)block * Medium.BlockBytes, disk.Block(block)));
            narrator.Say(machine.Node, string.Join(", ", [$"generation {narrator.NameOf(machine.Lineage!.Record.Current)}", .. blocks]));
        }
    }

    private void CutOff(string node)
    {
        foreach (string other in world.Profile.Nodes.Concat([SimOperator.Node, SimArbiter.Node]).Except([node]))
        {
            world.Network.Cut(node, other);
            world.Network.Cut(other, node);
        }
    }

    private void Damage(Medium disk, int block)
    {
        foreach (int sector in Medium.SectorsOf(block))
        {
            disk.Damage.Add(sector, Enumerable.Repeat((byte)0xff, Medium.SectorBytes).ToArray());
        }

        world.Damage.Suspect(disk, block);
    }

    private void Counted(string what)
    {
        if (what.Split([':', ' ']) is ["guest", "write" or "flush", var status])
        {
            narrator.Say("guest", $"gets the answer {status}");
        }
    }

    private async Task UntilAsync(Func<bool> isDone)
    {
        for (TimeSpan end = world.Engine.Elapsed + Limit; !isDone(); await user.Time.DelayAsync(Moment))
        {
            if (world.Engine.Elapsed > end)
            {
                world.Violated(new("14 recovery", $"a command has not ended, and the volume is {world.Operator!.Situation}"));
            }
        }
    }

    private static int Number(string word) => int.Parse(word, CultureInfo.InvariantCulture);
}
