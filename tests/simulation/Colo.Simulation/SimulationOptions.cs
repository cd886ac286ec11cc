using System.Globalization;

namespace Colo.Simulation;

internal sealed record SimulationOptions
{
    private const string Usage = """
        Colo.Simulation [--first SEED] [--seeds N] [--seconds S] [--mutant NAME] [--stop] [--each] [--coverage] [--no-minimise]
            [--checksums]
        Colo.Simulation --seed SEED [--without 3,5] [--trace] [--mutant NAME] [--checksums]
        Colo.Simulation --find NAME[=SEED],... [--first SEED] [--seeds N]
        Colo.Simulation --replay TRANSCRIPT [--replay TRANSCRIPT]... [--trace]
        """;

    public long FirstSeed { get; private set; } = 1;

    public long Seeds { get; private set; } = 100;

    /// <summary>No seed is started after this time.</summary>
    public TimeSpan? Limit { get; private set; }

    public string? Mutant { get; private set; }

    /// <summary>Planted bugs to search for, each with the seed to try first.</summary>
    public IReadOnlyList<(string Name, long Seed)> Find { get; private set; } = [];

    /// <summary>The paths of transcripts to run instead of seeds.</summary>
    public IReadOnlyList<string> Replay { get; private set; } = [];

    /// <summary>Numbers of the faults to leave out.</summary>
    public IReadOnlyList<int> Without { get; private set; } = [];

    /// <summary>The copies have checksums, also outside their range of seeds.</summary>
    public bool AddsChecksums { get; private set; }

    public bool ShowsTrace { get; private set; }

    public bool ShowsEach { get; private set; }

    public bool ShowsCoverage { get; private set; }

    public bool StopsAtFirst { get; private set; }

    public bool Minimises { get; private set; } = true;

    public static SimulationOptions? Parse(string[] words, TextWriter errors)
    {
        SimulationOptions options = new();
        try
        {
            for (int i = 0; i < words.Length; i++)
            {
                string Next() => i + 1 < words.Length ? words[++i] : throw new FormatException($"{words[i]} needs a value");
                switch (words[i])
                {
                    case "--seed":
                        (options.FirstSeed, options.Seeds, options.ShowsEach) = (Number(Next()), 1, true);
                        break;
                    case "--first":
                        options.FirstSeed = Number(Next());
                        break;
                    case "--seeds":
                        options.Seeds = Number(Next());
                        break;
                    case "--seconds":
                        options.Limit = TimeSpan.FromSeconds(Number(Next()));
                        break;
                    case "--mutant":
                        options.Mutant = Next();
                        _ = Mutants.Mutant.Named(options.Mutant);
                        break;
                    case "--find":
                        options.Find = [.. Next().Split(',').Select(MutantAndSeed)];
                        break;
                    case "--replay":
                        options.Replay = [.. options.Replay, Next()];
                        break;
                    case "--without":
                        options.Without = [.. Next().Split(',', StringSplitOptions.RemoveEmptyEntries).Select(n => (int)Number(n))];
                        break;
                    case "--checksums":
                        options.AddsChecksums = true;
                        break;
                    case "--trace":
                        options.ShowsTrace = true;
                        break;
                    case "--each":
                        options.ShowsEach = true;
                        break;
                    case "--coverage":
                        options.ShowsCoverage = true;
                        break;
                    case "--stop":
                        options.StopsAtFirst = true;
                        break;
                    case "--no-minimise":
                        options.Minimises = false;
                        break;
                    default:
                        throw new FormatException($"unknown option {words[i]}");
                }
            }

            return options;
        }
        catch (FormatException e)
        {
            errors.WriteLine(e.Message);
            errors.WriteLine(Usage);
            return null;
        }
    }

    private static (string Name, long Seed) MutantAndSeed(string word)
    {
        string[] parts = word.Split('=', 2);
        _ = Mutants.Mutant.Named(parts[0]);
        return (parts[0], parts.Length > 1 ? Number(parts[1]) : 1);
    }

    private static long Number(string word) => long.TryParse(word, NumberStyles.None, CultureInfo.InvariantCulture, out long number)
        ? number
        : throw new FormatException($"{word} is not a number");
}
