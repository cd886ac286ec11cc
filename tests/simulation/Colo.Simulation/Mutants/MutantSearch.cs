namespace Colo.Simulation.Mutants;

/// <summary>Searches for many planted bugs in one process. Compiling the code takes longer than running a seed.</summary>
internal static class MutantSearch
{
    /// <summary>Prints one line for each bug, and returns true if all were found.</summary>
    public static async Task<bool> FindAllAsync(SimulationOptions options)
    {
        bool foundAll = true;
        foreach ((string name, long likelySeed) in options.Find)
        {
            RunResult result = await Run.OfAsync(likelySeed, Mutant.Named(name), [], live: null, options.AddsChecksums);
            long first = Math.Max(options.FirstSeed, Mutant.Named(name).FirstSeed);
            for (long seed = first; result.Failure is null && seed < first + options.Seeds; seed++)
            {
                result = seed == likelySeed ? result : await Run.OfAsync(seed, Mutant.Named(name), [], null, options.AddsChecksums);
            }

            foundAll &= result.Failure is not null;
            Console.WriteLine(result.Failure is null ? $"{name}: not found" : $"{name}: found by seed {result.Seed}: {result.Failure}");
        }

        return foundAll;
    }
}
