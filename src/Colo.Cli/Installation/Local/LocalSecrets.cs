using Colo.Cli.Manifests;
using Colo.Contracts;
using Colo.Control;

namespace Colo.Cli.Installation.Local;

/// <summary>The Secrets in state.json, which only its owner can read.</summary>
internal static class LocalSecrets
{
    public static IReadOnlyDictionary<string, byte[]>? FindSecret(this LocalState state, LocalVm vm, string? name) =>
        state.Secrets?.FirstOrDefault(secret => secret.Namespace == vm.Manifest.Metadata.Namespace && secret.Name == name)?.Data;

    /// <summary>Adds or replaces Secrets, and rejects a state in which a VM could not get its seed.</summary>
    public static LocalState WithSecrets(this LocalState state, LocalState? known, IEnumerable<SecretManifest> applied)
    {
        SecretManifest[] all = [.. applied.Reverse().Concat(known?.Secrets ?? []).DistinctBy(secret => (secret.Namespace, secret.Name))];
        state = state with { Secrets = all.Length > 0 ? all : null };
        foreach (LocalVm vm in state.Vms.Where(vm => vm.Manifest.Spec.CloudInit is not null))
        {
            CloudInitSpec spec = vm.Manifest.Spec.CloudInit!;
            try
            {
                _ = SeedImage.Build(vm.Name, CloudInitData.Of(spec, state.FindSecret(vm, spec.SecretName)));
            }
            catch (InvalidDataException e)
            {
                throw new CommandException(ExitCode.Usage, $"{vm.Name}: {e.Message}");
            }
        }

        return state;
    }
}
