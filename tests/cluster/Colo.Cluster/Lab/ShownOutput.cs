using System.Text.RegularExpressions;

namespace Colo.Cluster.Lab;

/// <summary>Compares an output with the one that a page shows, apart from generated names, times and the width of columns.</summary>
internal static partial class ShownOutput
{
    [GeneratedRegex(
        @"\bnode\d\b|\bpvc-[0-9a-f-]+|\b\d+(\.\d+){3}\b|\d{4}-\d\d-\d\d[ T][\d:]+Z|\b(\d+(\.\d+)? ?(ms|s|min|m|h))+\b",
        RegexOptions.ExplicitCapture, matchTimeoutMilliseconds: 1000)]
    private static partial Regex NameOrTime { get; }

    /// <param name="shown">A line "..." stands for any number of lines.</param>
    public static void ShouldLookLike(this string output, IEnumerable<string> shown)
    {
        IEnumerable<string> pattern = LinesOf(shown).Select(line => line == "...\n" ? "(.*\n)*" : Regex.Escape(line));
        Regex.IsMatch(string.Concat(LinesOf(output.Split('\n'))), $@"\A{string.Concat(pattern)}\z", RegexOptions.None, Poll.StepTimeout)
            .ShouldBeTrue($"the page shows\n{string.Join('\n', shown)}\nbut the commands print\n{output}");
    }

    private static IEnumerable<string> LinesOf(IEnumerable<string> lines) => lines
        .Where(line => !string.IsNullOrWhiteSpace(line))
        .Select(line => string.Join(' ', NameOrTime.Replace(line, "*").Split(' ', StringSplitOptions.RemoveEmptyEntries)) + "\n");
}
