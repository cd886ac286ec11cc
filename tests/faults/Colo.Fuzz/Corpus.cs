using System.Security.Cryptography;

namespace Colo.Fuzz;

/// <summary>The seed files of one target, sorted by name. Files that begin with '_' are fixed parts for the target, not seeds.</summary>
internal sealed class Corpus
{
    private Corpus(IReadOnlyList<byte[]> seeds) => Seeds = seeds;

    public IReadOnlyList<byte[]> Seeds { get; }

    /// <exception cref="InvalidDataException">There are no seeds, so a run would test nothing.</exception>
    public static Corpus Load(string folder, string target)
    {
        string path = Path.Combine(folder, target);
        List<byte[]> seeds = [];
        foreach (string file in Directory.Exists(path)
            ? Directory.GetFiles(path).Order(StringComparer.Ordinal) : Enumerable.Empty<string>())
        {
            if (!Path.GetFileName(file).StartsWith('_'))
            {
                seeds.Add(File.ReadAllBytes(file));
            }
        }

        return seeds.Count > 0 ? new Corpus(seeds) : throw new InvalidDataException($"no seeds in {path}; make them with --make-corpus");
    }

    public static byte[] Hash(ReadOnlySpan<byte> input) => SHA256.HashData(input)[..6];
}
