using System.Collections;
using System.CommandLine;
using System.CommandLine.Parsing;

namespace Colo.Hosting;

/// <summary>Makes the properties of <typeparamref name="T"/> options. The command line overrides the environment.</summary>
public sealed class ProgramCommand<T>
    where T : IProgramOptions, new()
{
    private readonly string program;
    private readonly ProgramOption[] options;

    public ProgramCommand(string program, string purpose)
    {
        this.program = program;
        options = [.. ProgramOption.Of(new T(), typeof(T))];
        Root = new($"{purpose}\n\nEach option can also be set in the environment: --{options[0].Name} is {VariableOf(options[0])}.");
        foreach (ProgramOption option in options)
        {
            Root.Add(option.Syntax);
            if (option.FormerSyntax is { } former)
            {
                Root.Add(former);
            }
        }
    }

    public RootCommand Root { get; }

    /// <summary>The environment variables that are read. A name that ends with * is a prefix.</summary>
    public IEnumerable<string> Variables => options.SelectMany(option => new[]
    {
        VariableOf(option),
        option.PodVariable,
        option.FormerSyntax is { } former ? OptionVariable.Of(program, former) : "",
        option.HadVariablePerName ? VariableOf(option) + "_*" : "",
    }).Where(name => name.Length > 0);

    /// <summary>Also accepts the hidden --config FILE of older releases.</summary>
    public ProgramCommand<T> WithFormerConfigFile()
    {
        Root.Add(FormerSpellings.ConfigFile);
        return this;
    }

    /// <param name="warn">Gets a sentence for each deprecated spelling. By default, it goes to the standard error.</param>
    public T Read(IReadOnlyList<string> arguments, IDictionary? environment = null, Action<string>? warn = null) =>
        Read(Root.Parse(arguments), environment, warn);

    public async Task<int> RunAsync(string[] arguments, Func<T, Task> run)
    {
        Root.SetAction(async (parsed, _) =>
        {
            await run(Read(parsed, environment: null, warn: null));
            return Environment.ExitCode;
        });
        try
        {
            ParseResult parsed = Root.Parse(arguments);
            RequireNoErrors(parsed);

            // The program's host handles signals itself.
            return await parsed.InvokeAsync(
                new InvocationConfiguration { EnableDefaultExceptionHandler = false, ProcessTerminationTimeout = null });
        }
        catch (Exception e) when (e is OptionsException or IOException)
        {
            await Console.Error.WriteLineAsync($"{program}: {e.Message}");
            return 1;
        }
    }

    private T Read(ParseResult parsed, IDictionary? environment, Action<string>? warn)
    {
        RequireNoErrors(parsed);
        environment ??= Environment.GetEnvironmentVariables();
        warn ??= text => Console.Error.WriteLine($"{program}: warning: {text}");
        FormerSpellings former = new(program, parsed, environment, warn);
        T read = new();
        List<string> faults = [];
        foreach (ProgramOption option in options)
        {
            if (Given(option, parsed, environment, former) is { } texts && option.Set(read, texts) is { } fault)
            {
                faults.Add(fault);
            }
        }

        faults.AddRange(read.Faults());
        return faults.Count == 0 ? read : throw new OptionsException(faults);
    }

    private string[]? Given(ProgramOption option, ParseResult parsed, IDictionary environment, FormerSpellings former)
    {
        string[]? Variable(string name) => environment[name] is string { Length: > 0 } set ? option.Split(set) : null;

        // A former spelling causes its warning even if it is overridden.
        string[]?[] byPrecedence =
        [
            parsed.GetResult(option.Syntax) is { Implicit: false } result && !former.IsLastOnCommandLine(option)
                ? [.. result.Tokens.Select(t => t.Value)]
                : null,
            former.OnCommandLine(option),
            Variable(VariableOf(option)),
            former.InEnvironment(option),
            former.InFile(option),
            option.PodVariable.Length > 0 ? Variable(option.PodVariable) : null,
        ];
        string[]? given = Array.Find(byPrecedence, texts => texts is not null);
        return option.HadVariablePerName ? former.WithPairs(option, given ?? []) : given;
    }

    private void RequireNoErrors(ParseResult parsed)
    {
        if (parsed.Errors.Count > 0)
        {
            throw new OptionsException(
            [
                .. parsed.Errors.Select(e => e.Message.TrimEnd('.')).Distinct(StringComparer.Ordinal),
                $"`{program} --help` shows all options",
            ]);
        }
    }

    private string VariableOf(ProgramOption option) => OptionVariable.Of(program, option.Syntax);
}
