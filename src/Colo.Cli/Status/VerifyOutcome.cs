using System.Globalization;
using Colo.Contracts;

namespace Colo.Cli.Status;

internal static class VerifyOutcome
{
    public static string Describe(VerifyStatus verify)
    {
        string different = verify.DifferentBytes.Bytes == 0
            ? ""
            : $"{verify.DifferentBytes.ToDisplayString()} differed";
        return verify.State switch
        {
            VerifyState.Running => string.Create(
                CultureInfo.InvariantCulture, $"{verify.Percent:0} % compared{(different.Length > 0 ? ", " : "")}{different}"),
            VerifyState.Completed when verify.Message.Length > 0 =>
                different.Length > 0 ? $"{different} and were copied from the primary, and {verify.Message}" : verify.Message,
            VerifyState.Completed => different.Length > 0 ? $"{different} and were copied from the primary" : "both copies are equal",
            _ => $"{verify.State} at {verify.Percent.ToString("0", CultureInfo.InvariantCulture)} %: "
                + $"{verify.Message}{(different.Length > 0 ? ". " : "")}{different}",
        };
    }

    public static int Report(string volume, VerifyStatus ended)
    {
        if (ended.State != VerifyState.Completed)
        {
            throw new CommandException(ExitCode.Failed, $"verify of {volume}: {Describe(ended)}");
        }

        Console.WriteLine(Printable.Of($"verify of {volume}: {Describe(ended)}"));
        return ended.DifferentBytes.Bytes == 0 && ended.Message.Length == 0 ? ExitCode.Ok : ExitCode.Different;
    }
}

internal sealed class VerifyProgressLine(string volume, TextWriter progress)
{
    private string last = "";

    public bool HasEnded(VerifyStatus? latest, string id)
    {
        if (latest is null || latest.Id != id)
        {
            return false;
        }

        string text = VerifyOutcome.Describe(latest);
        if (latest.State == VerifyState.Running && text != last)
        {
            progress.WriteLine(Printable.Of($"{volume}: {text}"));
            last = text;
        }

        return latest.State != VerifyState.Running;
    }
}
