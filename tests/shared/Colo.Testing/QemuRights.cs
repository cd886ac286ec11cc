namespace Colo.Testing;

public static class QemuRights
{
    /// <summary>Requires that each thread has a user and a group of the range for VMs, no capability, and no way to gain one.</summary>
    public static void RequireNone(string pid, bool needsFilter = true)
    {
        foreach (string thread in Directory.GetDirectories($"/proc/{pid}/task"))
        {
            if (StatusOf(thread) is not { } status)
            {
                continue;
            }

            string[] ids = [.. status["Uid"].Concat(status["Gid"]).Concat(status["Groups"]).Distinct(StringComparer.Ordinal)];
            string capabilities = string.Concat(status["CapPrm"].Concat(status["CapEff"]).Concat(status["CapAmb"]));
            if (ids is not [['2', '0' or '1', _, _, _, _, _, _, _, _]] || capabilities.Any(digit => digit != '0')
                || status["NoNewPrivs"] is not ["1"] || (needsFilter && status["Seccomp"] is not ["2"]))
            {
                throw new InvalidOperationException($"The process has kept privileges:\n{File.ReadAllText($"{thread}/status")}");
            }
        }
    }

    /// <summary>Null if the thread has ended.</summary>
    private static Dictionary<string, string[]>? StatusOf(string thread)
    {
        try
        {
            return File.ReadAllLines($"{thread}/status").Select(line => line.Split([':', '\t', ' '], StringSplitOptions.RemoveEmptyEntries))
                .ToDictionary(words => words[0], words => words[1..], StringComparer.Ordinal);
        }
        catch (IOException)
        {
            return null;
        }
    }
}
