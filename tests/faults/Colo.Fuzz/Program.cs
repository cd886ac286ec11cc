using Colo.Fuzz;
using Colo.Fuzz.Seeds;
using Colo.Fuzz.Targets;

FuzzOptions? options = FuzzOptions.Parse(args, out string error);
if (options is null)
{
    await Console.Error.WriteLineAsync(error);
    await Console.Error.WriteLineAsync(FuzzOptions.Usage);
    return FuzzOptions.ExitUsage;
}

if (options.MakeCorpus is { } folder)
{
    return await SeedMaker.RunAsync(folder);
}

IReadOnlyList<string> names = options.Target == FuzzOptions.AllTargets ? FuzzTargets.Names : [options.Target];
if (options.Afl)
{
    // Created with the first input, because instrumented code needs AFL's coverage map.
    IFuzzTarget? target = null;
    SharpFuzz.Fuzzer.OutOfProcess.Run(stream =>
    {
        target ??= FuzzTargets.Create(names[0], options.Corpus);
        using MemoryStream input = new();
        stream.CopyTo(input);
        target.Run(input.ToArray());
    });
    target?.Dispose();
    return 0;
}

return new FuzzRun(options, names).Execute();
