using System.Globalization;
using System.Reflection;
using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;
using Colo.Linux;

namespace Colo.VmKeeper;

/// <summary>Runs this program again for a job that handles the guest's bytes, as another user and without capabilities.</summary>
internal static class Unprivileged
{
    /// <summary>The command line. The user follows the verb, for <see cref="Become"/>.</summary>
    /// <param name="user">Null if there is no other user.</param>
    public static string[] CommandFor(string verb, uint? user)
    {
        string host = Environment.ProcessPath!;
        return
        [
            "env", "DOTNET_EnableDiagnostics=0", "DOTNET_GCgen0size=100000", "setpriv", "--no-new-privs", "--inh-caps=-all",

            // Root of a user namespace without other IDs can only give up its capabilities.
            .. user is null && Environment.IsPrivilegedProcess ? ["--bounding-set=-all"] : Array.Empty<string>(),
            host, .. Path.GetFileName(host) == "dotnet" ? [typeof(Unprivileged).Assembly.Location] : Array.Empty<string>(),
            verb, $"{user}",
        ];
    }

    /// <param name="user">Empty if there is no other user.</param>
    /// <exception cref="IOException">The process cannot give up its rights.</exception>
    public static void Become(string user)
    {
        if (user.Length > 0)
        {
            LoadLibraries(typeof(Unprivileged).Assembly, new(StringComparer.Ordinal));
            OwnUser.Become(uint.Parse(user, CultureInfo.InvariantCulture));
        }

        OwnUser.RequireNoCapability();
    }

    /// <summary>On one machine, the program and .NET may lie in a home directory, which the new user cannot enter.</summary>
    /// <remarks>The attribute keeps this method from being precompiled, so calling it also loads the JIT compiler.</remarks>
    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    private static void LoadLibraries(Assembly assembly, HashSet<string> seen)
    {
        foreach (AssemblyName name in assembly.GetReferencedAssemblies())
        {
            bool isBasic = Paths.Exists(Path.Combine(RuntimeEnvironment.GetRuntimeDirectory(), $"{name.Name}.dll"));
            if ((isBasic || name.Name is "Colo.Linux") && seen.Add(name.FullName))
            {
                LoadLibraries(Assembly.Load(name), seen);
            }
        }
    }
}
