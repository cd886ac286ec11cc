using Colo.Cli.Output;
using Colo.Contracts;

namespace Colo.Cli.Doctor;

internal static class Checks
{
    /// <summary>A message may quote a log or an Event.</summary>
    private const int MaxMessageLength = 700;

    /// <summary>Keeps what the check has found before it needed something that could not be read.</summary>
    public static IEnumerable<Finding> Run(string name, Func<IEnumerable<Finding>> check)
    {
        List<Finding> findings = [];
        try
        {
            foreach (Finding finding in check())
            {
                findings.Add(finding);
            }
        }
        catch (NotCheckedException e)
        {
            findings.Add(e.Finding);
        }

        return findings.Select(finding => finding with { Check = name });
    }

    public static Finding Cleaned(Finding finding) => finding with
    {
        Message = Printable.Of(Redaction.OfText(finding.Message).ReplaceLineEndings(" ").Trim(), MaxMessageLength),
        Remedy = finding.Remedy is { } remedy ? QuotedCommands.Complete(remedy) : null,
    };

    /// <summary>One cause usually affects many objects. A finding then names the first one.</summary>
    public static string Like(int others) => others > 0 ? $", like {others} more" : "";
}
