using Colo.Contracts;
using YamlDotNet.Core;

namespace Colo.Cli.Manifests;

/// <summary>An error in a manifest. Lines and columns count from 1.</summary>
/// <param name="Path">The field, such as <c>spec.buffer.medium</c>. Empty for the document itself.</param>
public sealed record ManifestError(string File, long Line, long Column, string Path, string Message)
{
    /// <summary>The most errors, and the most warnings, that one file reports. They fit a screen.</summary>
    public const int MaxPerFile = 20;

    private const int MaxTextLength = 400;

    public override string ToString() =>
        Printable.Of($"{File}:{Line}:{Column}: {(Path.Length == 0 ? "" : Shorten(Path) + ": ")}{Shorten(Message)}")
            .Replace("\n", "\\n", StringComparison.Ordinal);

    /// <summary>Cuts the middle, because the explanation follows the quoted value.</summary>
    private static string Shorten(string text) =>
        text.Length <= MaxTextLength ? text : $"{text[..(MaxTextLength / 2)]}...{text[^(MaxTextLength / 2)..]}";
}

public sealed class ManifestException(IReadOnlyList<ManifestError> errors) : Exception(string.Join(Environment.NewLine, errors))
{
    public ManifestException(string file, YamlException fault)
        : this([new(file, fault.Start.Line, fault.Start.Column, "", fault.Message)])
    {
    }

    public IReadOnlyList<ManifestError> Errors { get; } = errors;
}

/// <summary>Collects the faults of one file, each once.</summary>
internal sealed class ManifestReport(string file)
{
    public HashSet<ManifestError> Errors { get; } = [];

    public HashSet<ManifestError> Warnings { get; } = [];

    /// <summary>Also counts the repetitions of an error, which an alias causes.</summary>
    public int Faults { get; private set; }

    public void AddError(Mark at, string path, string message)
    {
        Faults++;
        Errors.Add(Errors.Count < ManifestError.MaxPerFile
            ? new(file, at.Line, at.Column, path, message)
            : throw new ManifestException([.. Errors, new(file, at.Line, at.Column, "", "too many errors. The rest was not checked")]));
    }

    public void AddWarning(Mark at, string path, string message) => Warnings.Add(new(file, at.Line, at.Column, path, message));
}
