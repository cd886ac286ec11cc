namespace Colo.Contracts.Yaml;

/// <summary>An error in a manifest. Lines and columns count from 1.</summary>
/// <param name="Path">The field, such as <c>spec.buffer.medium</c>. Empty for the document itself.</param>
public sealed record ManifestError(string File, long Line, long Column, string Path, string Message)
{
    public override string ToString() =>
        $"{File}:{Line}:{Column}: {(Path.Length == 0 ? "" : Path + ": ")}{Message}";
}

public sealed class ManifestException(IReadOnlyList<ManifestError> errors)
    : Exception(string.Join(Environment.NewLine, errors))
{
    public IReadOnlyList<ManifestError> Errors { get; } = errors;
}
