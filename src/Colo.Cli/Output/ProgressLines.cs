using System.Diagnostics;
using System.Globalization;
using Colo.Contracts;

namespace Colo.Cli.Output;

/// <summary>Prints the progress of one operation to stderr. It repeats no line, and prints few enough for a log.</summary>
internal sealed class ProgressLines(string subject)
{
    private static readonly TimeSpan FirstPause = TimeSpan.FromSeconds(1), LongestPause = TimeSpan.FromSeconds(30);

    private readonly long start = Stopwatch.GetTimestamp();
    private TimeSpan next = FirstPause;
    private string last = "";

    public static string Describe(double percent, long bytesPerSecond, TimeSpan? remaining) =>
        string.Create(CultureInfo.InvariantCulture, $"{percent:0} %")
        + (bytesPerSecond > 0 ? $", {Documents.Size(bytesPerSecond)}/s" : "")
        + (remaining is { } left ? $", {Age.Span(left)} to go" : "");

    public void Print(string text)
    {
        TimeSpan elapsed = Stopwatch.GetElapsedTime(start);
        if (elapsed >= next && text.Length > 0 && text != last)
        {
            Console.Error.WriteLine(Printable.Of($"{subject}: {text}"));
            last = text;
            next = elapsed + TimeSpan.FromTicks(Math.Clamp(elapsed.Ticks / 10, FirstPause.Ticks, LongestPause.Ticks));
        }
    }
}
