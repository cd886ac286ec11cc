using System.CommandLine;
using System.Globalization;
using Colo.Cli.Output;
using Colo.Contracts;

namespace Colo.Cli.Volumes;

internal static class VerifyOutcome
{
    public const string Help = "Compare the copies while the guest runs, and repair them. Exits with 5 if they differed or were damaged";

    public static Option<BlockChoice?> KeepOption()
    {
        Option<BlockChoice?> keep = CommonOptions.Choice<BlockChoice>(
            "Do not verify, but choose a version of the blocks that differed. For other, stop the pod or VM first", "--keep");
        keep.HelpName = "primary|other";
        return keep;
    }

    public static string Describe(ReplicatedVolumeStatus status)
    {
        VerifyStatus verify = status.Verify!;
        string equal = status.CopiesInSync > 2 ? "all copies are equal" : "both copies are equal";
        string percent = verify.Percent.ToString("0", CultureInfo.InvariantCulture);
        string? different = verify.DifferentBytes.Bytes == 0 ? null : $"{verify.DifferentBytes.ToDisplayString()} differed";
        string? repaired = verify.RepairedBytes is { } bytes ? $"{bytes.ToDisplayString()} were damaged on one copy" : null;
        bool isChoice = VerifyId.ChoiceOf(verify.Id) is not null;
        return verify.State switch
        {
            VerifyState.Running when isChoice => "the choice is being applied",
            VerifyState.Running => Join(", ", $"{percent} % {(verify.SingleCopy == true ? "read" : "compared")}", different, repaired),
            VerifyState.Completed when IsClean(verify) => verify.SingleCopy == true ? "the only copy is intact" : equal,
            VerifyState.Completed => Join(
                ". ", different is null ? null : $"{different} and were copied from the primary",
                repaired is null ? null : $"{repaired} and were repaired from another", verify.Message),
            _ when isChoice => $"the choice was not completed, and can be repeated: {verify.Message}",
            _ => Join(". ", $"{verify.State} at {percent} %: {verify.Message}", different, repaired),
        };
    }

    public static int Report(string volume, ReplicatedVolumeStatus status)
    {
        VerifyStatus ended = status.Verify!;
        if (ended.State != VerifyState.Completed)
        {
            throw new CommandException(ExitCode.Failed, $"verify of {volume}: {Describe(status)}");
        }

        Console.WriteLine(Printable.Of($"verify of {volume}: {Describe(status)}"));
        if (VerifyId.ChoiceOf(ended.Id) is not null)
        {
            return ExitCode.Ok;
        }

        if (Undecided(status) is { } undecided)
        {
            Console.Error.WriteLine(Printable.Of(undecided));
        }

        return IsClean(ended) ? ExitCode.Ok : ExitCode.Different;
    }

    /// <summary>Null unless blocks wait for a user's choice.</summary>
    public static string? Undecided(ReplicatedVolumeStatus status) =>
        status.Conditions.FirstOrDefault(c => c is { Type: ConditionType.CopiesDiffered, Status: "True" })?.Message;

    private static bool IsClean(VerifyStatus verify) => verify is { DifferentBytes.Bytes: 0, RepairedBytes: null, Message.Length: 0 };

    private static string Join(string separator, params string?[] parts) =>
        string.Join(separator, parts.Where(part => !string.IsNullOrEmpty(part)));
}
