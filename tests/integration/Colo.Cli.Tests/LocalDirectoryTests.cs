using Colo.Cli.Installation.Local;
using Colo.Testing;

namespace Colo.Cli.Tests;

/// <summary>Another local user created the directories first. Needs root to switch users.</summary>
public sealed class LocalDirectoryTests
{
    [Theory(NeedsRoot = true)]
    [InlineData("mkdir -m 777")]
    [InlineData("ln -s /etc")]
    public async Task A_directory_in_dev_shm_or_tmp_that_another_user_made_first_is_refused_by_name(string command)
    {
        using TempDirectory directory = new();

        // Long enough that the sockets go to /tmp.
        string root = directory.File(new string('d', 60));
        LocalLayout layout = new(root);
        layout.Run.ShouldStartWith("/tmp/colo-");
        string manifest = directory.File("volume.yaml");
        await File.WriteAllTextAsync(manifest, """
            apiVersion: colo.dev/v1alpha1
            kind: ReplicatedVolume
            metadata: {name: disk}
            spec: {size: 64Mi}
            """);
        foreach (string planted in new[] { layout.MemoryBuffers, layout.Run })
        {
            (await Tool.RunAsync("setpriv", "--reuid=4321", "--regid=4321", "--clear-groups", "sh", "-c", $"{command} {planted}"))
                .EnsureSuccess();
            try
            {
                foreach (string[] arguments in new string[][] { ["up", "-f", manifest], ["status"] })
                {
                    ToolResult refused = await LocalInstallation.ColoctlAsync(["local", .. arguments, "--dir", root]);
                    refused.ExitCode.ShouldBe(1, refused.Output);
                    refused.Error.ShouldContain(planted);
                    refused.Error.ShouldContain("user 4321");
                }
            }
            finally
            {
                (await Tool.RunAsync("rm", "-r", planted)).EnsureSuccess();
            }
        }
    }
}
