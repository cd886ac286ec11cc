using System.CommandLine;
using Colo.Contracts;

namespace Colo.Cli.Output;

internal enum OutputFormat
{
    Text,
    Wide,
    Json,
    Yaml,
}

/// <summary>The option --output, and its formats for programs.</summary>
internal static class Documents
{
    public static readonly Option<OutputFormat?> Format =
        CommonOptions.Choice<OutputFormat>("Output format (default: text)", "--output", "-o");

    public static string Size(long bytes) => new ByteQuantity(Math.Max(0, bytes)).ToDisplayString();

    /// <returns>False if the format is for people. Nothing is written then.</returns>
    public static bool TryWrite<T>(OutputFormat? format, T document)
    {
        if (format is not (OutputFormat.Json or OutputFormat.Yaml))
        {
            return false;
        }

        Console.Write(format == OutputFormat.Json ? VolumeDocument.ToJson(document) + "\n" : VolumeDocument.ToYaml(document));
        return true;
    }
}
