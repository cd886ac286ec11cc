using System.Globalization;

namespace Colo.Contracts;

/// <param name="Workloads">Empty stands for all.</param>
public sealed record DrillRequest(bool ReadsData, IReadOnlyList<string> Workloads)
{
    /// <summary>
    /// Request on a Standby. Each new value starts a drill. It begins with any word, such as the time. The word <c>read-data</c>, and VMs
    /// and claims as in <c>spec.exclude</c>, may follow after spaces. The answer is in <c>status.drill</c>.
    /// </summary>
    public const string Annotation = "colo.dev/drill-request";

    private const string ReadDataWord = "read-data";

    public static DrillRequest Parse(string text)
    {
        string[] words = [.. text.Split(' ', StringSplitOptions.RemoveEmptyEntries).Skip(1)];
        return new(words.Contains(ReadDataWord, StringComparer.Ordinal), [.. words.Where(word => word != ReadDataWord)]);
    }

    public bool Selects(string workload) => Workloads.Count == 0 || Workloads.Contains(workload, StringComparer.Ordinal);

    public string Format(DateTimeOffset time) => string.Join(
        ' ', [time.UtcDateTime.ToString("O", CultureInfo.InvariantCulture), .. ReadsData ? [ReadDataWord] : (string[])[], .. Workloads]);
}
