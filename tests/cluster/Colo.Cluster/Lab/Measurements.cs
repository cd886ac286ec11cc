using System.Globalization;

namespace Colo.Cluster.Lab;

/// <summary>Collects a scenario's measurements for the final table.</summary>
internal static class Measurements
{
    public static string Scenario => TestContext.Current.TestMethod?.MethodName ?? "outside";

    public static void Add(string note)
    {
        Directory.CreateDirectory(Path.Combine(ClusterSettings.Results, "notes"));
        File.AppendAllText(Path.Combine(ClusterSettings.Results, "notes", Scenario), note + "\n");
        TestContext.Current.TestOutputHelper?.WriteLine($"{DateTime.UtcNow:HH:mm:ss.fff} {note}");
    }

    public static void Add(string what, TimeSpan time) =>
        Add(string.Create(CultureInfo.InvariantCulture, $"{what} {time.TotalSeconds:0.00} s"));
}
