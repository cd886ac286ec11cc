using System.Text;
using Colo.Contracts;

namespace Colo.Cli.Doctor;

/// <summary>Shows a line for each check, and then each cause once, with its nodes.</summary>
internal static class DiagnosisText
{
    private const int Width = 80;
    private const string Indent = "  ";

    /// <summary>Limits the nodes of a cause, and the causes of a check, unless the output is wide.</summary>
    private const int MaxListed = 5;

    public static string Of(Diagnosis diagnosis, bool wide)
    {
        int most = wide ? int.MaxValue : MaxListed;
        StringBuilder text = new();
        foreach (IGrouping<string, Finding> check in diagnosis.Findings.GroupBy(f => f.Check, StringComparer.Ordinal))
        {
            CheckResult worst = check.Max(f => f.Result);
            string details = worst == CheckResult.Ok
                ? Listed(check.Select(f => f.Message), most)
                : Nodes(check.Where(f => f.Result == worst), most);
            string start = $"{Word(worst),-12}{check.Key,-18}";
            Wrap(text, start, details, new string(' ', start.Length));
        }

        IEnumerable<Finding[]> causes = diagnosis.Findings.Where(f => f.Result != CheckResult.Ok).OrderByDescending(f => f.Result)
            .GroupBy(f => (f.Result, f.Message, f.Remedy), (_, same) => same.ToArray());
        foreach (Finding[][] ofCheck in causes.GroupBy(cause => (cause[0].Result, cause[0].Check), (_, same) => same.ToArray()))
        {
            foreach (Finding[] cause in ofCheck.Take(most))
            {
                Explain(text, cause, most);
            }

            if (ofCheck.Length > most)
            {
                text.Append($"\n{ofCheck[0][0].Check} has {ofCheck.Length - most} more findings. Show them with -o wide.\n");
            }
        }

        text.Append(diagnosis.Result switch
        {
            CheckResult.Problem => "",
            CheckResult.NotChecked => "\nNo problem of the installation was found, but some checks did not run.\n",
            CheckResult.Warning => "\nThe installation works, but the warnings need attention.\n",
            _ => "\nThe installation has no problem.\n",
        });
        return Printable.Of(text.ToString());
    }

    private static void Explain(StringBuilder text, Finding[] cause, int most)
    {
        Finding first = cause[0];
        Wrap(text.Append('\n'), $"{Word(first.Result)}: ", $"{Listed(cause.Select(f => f.Check), int.MaxValue)} {Nodes(cause, most)}");
        Wrap(text, Indent, first.Message);
        Wrap(text, Indent + "To do: ", first.Remedy ?? "");
        if (first.Command is { } command)
        {
            Wrap(text, Indent + Indent, command, Indent + Indent + Indent, lineEnd: " \\");
        }
    }

    private static string Word(CheckResult result) => result == CheckResult.NotChecked ? "NOT CHECKED" : $"{result}".ToUpperInvariant();

    private static string Nodes(IEnumerable<Finding> findings, int most) =>
        Listed(findings.Select(f => f.Node).OfType<string>().Order(StringComparer.Ordinal), most) is { Length: > 0 } nodes
            ? $"on {nodes}"
            : "";

    private static string Listed(IEnumerable<string> items, int most)
    {
        string[] all = [.. items.Distinct(StringComparer.Ordinal)];
        return string.Join(", ", all.Take(most)) + (all.Length > most ? $" and {all.Length - most} more" : "");
    }

    /// <summary>Never breaks a word, so that paths and commands can be copied.</summary>
    private static void Wrap(StringBuilder text, string start, string words, string indent = Indent, string lineEnd = "")
    {
        List<string> line = [];
        foreach (string word in words.Split(' ', StringSplitOptions.RemoveEmptyEntries))
        {
            if (line.Count > 0 && start.Length + line.Sum(w => w.Length + 1) + word.Length + lineEnd.Length > Width)
            {
                text.Append(start).AppendJoin(' ', line).Append(lineEnd).Append('\n');
                (start, line) = (indent, []);
            }

            line.Add(word);
        }

        text.Append(line.Count == 0 ? start.TrimEnd() : start).AppendJoin(' ', line).Append('\n');
    }
}
