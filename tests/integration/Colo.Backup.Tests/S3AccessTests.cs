using Colo.Hosting;
using Colo.Testing.Local;
using Grpc.Core;
using Grpc.Net.Client;
using static Colo.Backup.Tests.TestTarget;

namespace Colo.Backup.Tests;

public sealed class S3AccessTests : IAsyncDisposable
{
    private readonly TestTarget target = new();

    public ValueTask DisposeAsync() => target.DisposeAsync();

    /// <summary>eng/release/check.sh sets COLO_BACKUP to the program in the agent's image.</summary>
    [Fact, Trait("Run", "rare"), Trait("Sample", "ci")]
    public async Task The_program_backs_up_and_prunes_with_a_web_identity_through_a_proxy()
    {
        await using MockAws aws = new(target);
        await using ForwardProxy proxy = new(aws);

        // Go bypasses a proxy for "localhost" in lower case.
        string restic = aws.Write("restic", """
            #!/bin/bash
            echo -n "$AWS_CONTAINER_CREDENTIALS_FULL_URI" >"$0.keys"
            RESTIC_REPOSITORY=${RESTIC_REPOSITORY/localhost/LOCALHOST} exec restic "$@"
            """);
        File.SetUnixFileMode(restic, UnixFileMode.UserRead | UnixFileMode.UserExecute);
        await using RunningTool program = RunningTool.Start(
            Environment.GetEnvironmentVariable("COLO_BACKUP") ?? Built.Program("Colo.Backup", "colo-backup"),
            [
                .. target.Arguments, .. proxy.Arguments, "--s3-ambient-credentials=true", "--password-file", target.PasswordFile,
                "--grpc-listen", "unix:" + target.Temp.File("grpc"), "--nbd-listen", "unix:" + target.Temp.File("nbd"),
                "--prune-interval", "0s", "--restic", restic,
            ],
            new Dictionary<string, string>(StringComparer.Ordinal)
            {
                ["AWS_ROLE_ARN"] = MockAws.Role,
                ["AWS_WEB_IDENTITY_TOKEN_FILE"] = target.Temp.File("identity"),
                ["PATH"] = $"{Path.GetDirectoryName(await InstallAsync("restic"))}:{Environment.GetEnvironmentVariable("PATH")}",
            });
        await Eventually.TrueAsync(
            () => program.Process.HasExited ? throw new InvalidOperationException(program.Error) : File.Exists(target.Temp.File("grpc")),
            "colo-backup listens");
        using GrpcChannel channel = SnapshotServer.Connect(target.Temp.File("grpc"));
        BackupService.BackupServiceClient api = new(channel);
        (await api.ListAsync(new(), new CallOptions().WithWaitForReady())).Failure.ShouldBeNull();

        UploadBackupRequest request = target.Agent.Serve(1, ComputedDisk.Of(RandomBytes(MiB)));
        UploadBackupReply stored = new();
        await Eventually.TrueAsync(async () => (stored = await api.UploadAsync(request)).Reference.Length > 0, "the upload");
        target.Files("data").ShouldNotBeEmpty();
        await Eventually.TrueAsync(async () => (await api.ForgetAsync(new() { Reference = stored.Reference })).Done, "the prune");

        target.Files("data").ShouldBeEmpty(program.Output + program.Error);
        aws.Exchanges.ShouldBe(1);
        using HttpClient stranger = new(new SocketsHttpHandler { UseProxy = false });
        ((int)(await stranger.GetAsync(await File.ReadAllTextAsync(restic + ".keys"))).StatusCode).ShouldBe(401);
        await Tool.SignalAsync($"{program.Pid}", "TERM");
        (await program.WaitAsync()).EnsureSuccess();
    }

    [Fact]
    public async Task A_web_identity_renews_its_keys_with_the_current_token_and_names_a_rejected_one()
    {
        await using MockAws aws = new(target);
        await target.StartAsync(aws.WebIdentity);
        (await ListAsync()).ShouldBeNull();

        aws.Identity = "second.identity";
        target.Skip(TimeSpan.FromMinutes(40));
        (await ListAsync()).ShouldBeNull("the former keys are still valid");

        aws.Sessions.Clear();
        BackupFailure rejected = (await ListAsync()).ShouldNotBeNull();
        rejected.Reason.ShouldBe("AccessDenied");
        rejected.Message.ShouldBe("cannot get keys from STS for bucket bucket: InvalidIdentityToken: [secret] is unknown");

        aws.Write("identity", aws.Identity);
        await Eventually.TrueAsync(async () => await ListAsync() is null, "the new token is used");
        int exchanges = aws.Exchanges;
        target.Skip(TimeSpan.FromMinutes(40));
        await Eventually.TrueAsync(async () => await ListAsync() is null && aws.Exchanges > exchanges, "valid keys are renewed");
    }

    [Fact]
    public async Task An_expired_session_token_is_named_but_not_printed_and_a_new_one_needs_no_restart()
    {
        await using MockAws aws = new(target);
        aws.Write("session", "FORMER");
        await target.StartAsync(aws.KeyFiles);
        BackupFailure expired = (await ListAsync()).ShouldNotBeNull();
        expired.Reason.ShouldBe("AccessDenied");
        expired.Message.ShouldEndWith("ExpiredToken: [secret] has expired");

        aws.Write("session", "SESSION0");
        (await ListAsync()).ShouldBeNull();
    }

    [Theory, InlineData(true), InlineData(false)]
    public async Task A_wrong_password_of_the_proxy_is_named_and_a_new_one_needs_no_restart(bool hasTls)
    {
        await using MockAws aws = new(target, hasTls);
        await using ForwardProxy proxy = new(aws);
        aws.Write("proxy", "mistyped");
        await target.StartAsync([.. aws.WebIdentity, .. proxy.Arguments]);
        BackupFailure refused = (await ListAsync()).ShouldNotBeNull();
        refused.Message.ShouldEndWith("the proxy requires another user or password");
        refused.Reason.ShouldBe("InvalidTarget");

        aws.Write("proxy", ForwardProxy.Password);
        await Eventually.TrueAsync(async () => await ListAsync() is null, "the new password is used");
    }

    [Theory]
    [InlineData("--s3-proxy=http://me:sesame@127.0.0.1:1", "A password belongs into")]
    [InlineData("--s3-proxy=http://me@127.0.0.1:1", "--s3-proxy-password-file: required")]
    [InlineData("--s3-sts-endpoint=http://me:sesame@127.0.0.1:1", "--s3-sts-endpoint")]
    [InlineData("--s3-session-token-file=token", "only with key files")]
    public async Task A_wrong_option_is_refused_without_its_password(string option, string named)
    {
        await using MockAws aws = new(target, hasTls: false);

        string message = (await Should.ThrowAsync<OptionsException>(() => target.StartAsync([.. aws.WebIdentity, option]))).Message;

        message.ShouldContain(named);
        message.ShouldNotContain("sesame");
    }

    private async Task<BackupFailure?> ListAsync() => (await target.Api.ListAsync(new())).Failure;
}
