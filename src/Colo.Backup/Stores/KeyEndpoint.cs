using System.Diagnostics;
using System.Net;
using System.Security.Cryptography;
using System.Text;
using System.Text.Json.Nodes;
using Amazon.Runtime;
using Colo.Contracts;

namespace Colo.Backup.Stores;

/// <summary>Serves temporary keys to restic on the loopback interface, as AWS's container credential provider does.</summary>
/// <remarks>Keys in restic's environment would expire during a long prune, which then could not even remove its lock.</remarks>
internal sealed class KeyEndpoint : IDisposable
{
    /// <summary>restic fetches the keys again within this time.</summary>
    private static readonly TimeSpan Lifetime = TimeSpan.FromSeconds(30);

    private readonly Secret authorization = new(RandomNumberGenerator.GetHexString(64));
    private readonly WebApplication app;

    public KeyEndpoint(Func<CancellationToken, Task<ImmutableCredentials>> current, TimeProvider time)
    {
        WebApplicationBuilder builder = WebApplication.CreateEmptyBuilder(new());
        builder.WebHost.UseKestrelCore().ConfigureKestrel(kestrel => kestrel.Listen(IPAddress.Loopback, 0));
        app = builder.Build();
        app.Run(async context =>
        {
            byte[] shown = Encoding.UTF8.GetBytes(context.Request.Headers.Authorization.ToString());
            if (!CryptographicOperations.FixedTimeEquals(shown, authorization.RevealBytes()))
            {
                context.Response.StatusCode = StatusCodes.Status401Unauthorized;
                return;
            }

            ImmutableCredentials keys = await current(context.RequestAborted);
            JsonObject answer = new()
            {
                ["AccessKeyId"] = keys.AccessKey,
                ["SecretAccessKey"] = keys.SecretKey,
                ["Token"] = keys.Token,
                ["Expiration"] = (time.GetUtcNow() + Lifetime).UtcDateTime,
            };
            await context.Response.WriteAsync(answer.ToJsonString(), context.RequestAborted);
        });
        app.Start();
    }

    public void Direct(ProcessStartInfo restic)
    {
        restic.Environment["AWS_CONTAINER_CREDENTIALS_FULL_URI"] = app.Urls.Single();
        restic.Environment["AWS_CONTAINER_AUTHORIZATION_TOKEN"] = authorization.Reveal();
    }

    public void Dispose() => ((IDisposable)app).Dispose();
}
