using System.Globalization;

namespace Colo.Cluster.Lab;

/// <summary>Collects a scenario's measurements for the final table.</summary>
internal static class Measurements
{
    public static string Scenario => TestContext.Current.TestMethod?.MethodName ?? "outside";

    /// <summary>The scenario's name as the name of a Kubernetes object.</summary>
    public static string ObjectName => Scenario[..Math.Min(Scenario.Length, 40)].ToLowerInvariant().Replace('_', '-').Trim('-');

    public static void Add(string note)
    {
        Directory.CreateDirectory(Path.Combine(ClusterSettings.Results, "notes"));
        File.AppendAllText(Path.Combine(ClusterSettings.Results, "notes", Scenario), note + "\n");
        TestContext.Current.TestOutputHelper?.WriteLine($"{DateTime.UtcNow:HH:mm:ss.fff} {note}");
    }

    public static void Add(string what, TimeSpan time) =>
        Add(string.Create(CultureInfo.InvariantCulture, $"{what} {time.TotalSeconds:0.00} s"));
}
