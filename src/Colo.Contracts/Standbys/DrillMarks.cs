namespace Colo.Contracts;

/// <summary>Identifies the objects that a drill creates. They are all in the operator's namespace, which no tenant can write to.</summary>
public static class DrillMarks
{
    /// <summary>Label on a VM, a volume or a Secret. Names the Standby whose drill has created it, and will delete it.</summary>
    public const string Label = "colo.dev/drill";

    /// <summary>Annotation on a volume. It is a drill's clone, and its <c>spec.source.snapshot</c> is in this namespace.</summary>
    public const string SourceNamespaceAnnotation = "colo.dev/drill-source-namespace";

    public const string NamePrefix = "drill-";

    public const string ScreenKey = "screen.png", ConsoleKey = "console.txt";

    /// <summary>The name of the Standby whose drill has created an object, or null.</summary>
    public static string? CreatorOf(ObjectMetadata metadata, string operatorNamespace) =>
        metadata.Namespace == operatorNamespace && metadata.Name.StartsWith(NamePrefix, StringComparison.Ordinal)
            ? metadata.Labels?.GetValueOrDefault(Label)
            : null;
}
