using System.Diagnostics;
using System.Net;
using System.Security.Authentication;
using System.Security.Cryptography;
using Amazon.Runtime;
using Amazon.S3;
using Amazon.S3.Model;

namespace Colo.Backup.Stores;

internal sealed class S3Store(S3Options options, TimeProvider time) : IObjectStore, IDisposable
{
    /// <summary>The pauses add up to half a minute.</summary>
    private const int TransferAttempts = 8;

    /// <summary>Each operation begins with a listing. So a store that is down is reported after seconds.</summary>
    private const int ListAttempts = 5;

    /// <summary>A slower transfer counts as stalled.</summary>
    private const int SlowestBytesPerSecond = 32 << 10;

    /// <summary>Sorts after the names in a repository, and after those of repositories.</summary>
    private const string AfterAllNames = "~";

    private static readonly TimeSpan FirstPause = TimeSpan.FromMilliseconds(250);
    private static readonly TimeSpan AnswerTimeout = TimeSpan.FromSeconds(30);

    private readonly AmazonS3Client client = S3Clients.Create(options);

    public async Task<Listing> ListAsync(string folder, bool recursive, CancellationToken token)
    {
        Listing listing = new([], []);
        ListObjectsV2Request request = new()
        {
            BucketName = options.Bucket,
            Prefix = options.Folder + (folder.Length > 0 ? folder + "/" : ""),
            Delimiter = recursive ? null : "/",
        };
        while (true)
        {
            ListObjectsV2Response page =
                await SendAsync($"list {folder}/", ListAttempts, 0, limit => client.ListObjectsV2Async(request, limit), token);
            listing.Files.AddRange((page.S3Objects ?? []).Select(file => new StoredFile(
                LastPart(file.Key), file.Size ?? 0, new(file.LastModified?.ToUniversalTime() ?? DateTime.UnixEpoch))));
            listing.Folders.AddRange((page.CommonPrefixes ?? []).Select(prefix => LastPart(prefix.TrimEnd('/'))));
            if (page.IsTruncated != true)
            {
                // A store may repeat the folder after which a page starts.
                return listing with { Folders = [.. listing.Folders.Distinct(StringComparer.Ordinal)] };
            }

            Continue(request, page);
        }
    }

    public Task<bool> TryReadAsync(string path, long offsetBytes, Memory<byte> destination, CancellationToken token) => SendAsync(
        $"read {path}",
        TransferAttempts,
        destination.Length,
        async limit =>
        {
            GetObjectRequest request = new()
            {
                BucketName = options.Bucket,
                Key = options.Folder + path,
                ByteRange = new(offsetBytes, offsetBytes + Math.Max(destination.Length, 1) - 1),
            };
            try
            {
                using GetObjectResponse response = await client.GetObjectAsync(request, limit);
                if (response.ContentLength >= 0 && response.ContentLength < destination.Length)
                {
                    return false;
                }

                await response.ResponseStream.ReadExactlyAsync(destination, limit);
                return true;
            }
            catch (AmazonS3Exception e) when (e.ErrorCode == "NoSuchKey" || e.StatusCode == HttpStatusCode.RequestedRangeNotSatisfiable)
            {
                return false;
            }
        },
        token);

    public Task WriteAsync(string path, ArraySegment<byte> content, byte[] sha256, CancellationToken token)
    {
        // A bucket with Object Lock requires it.
        string md5 = Convert.ToBase64String(MD5.HashData(content));
        return SendAsync(
            $"write {path}",
            TransferAttempts,
            content.Count,
            limit => client.PutObjectAsync(
                new()
                {
                    BucketName = options.Bucket,
                    Key = options.Folder + path,
                    InputStream = new MemoryStream(content.Array!, content.Offset, content.Count, writable: false),
                    MD5Digest = md5,
                    UseChunkEncoding = false,

                    // The SDK signs this hash instead of computing it again.
                    Headers = { ["x-amz-content-sha256"] = Convert.ToHexStringLower(sha256), ContentType = "application/octet-stream" },
                },
                limit),
            token);
    }

    public Task DeleteAsync(string path, CancellationToken token) => SendAsync(
        $"delete {path}",
        TransferAttempts,
        0,
        async limit =>
        {
            try
            {
                return await client.DeleteObjectAsync(options.Bucket, options.Folder + path, limit);
            }
            catch (AmazonS3Exception e) when (e.ErrorCode == "NoSuchKey")
            {
                // AWS reports success here, but Google does not.
                return null;
            }
        },
        token);

    public void Direct(ProcessStartInfo restic, string repository)
    {
        string endpoint = options.Endpoint.Length > 0
            ? new Uri(options.Endpoint).GetLeftPart(UriPartial.Authority)
            : $"https://s3.{options.Region}.{client.Config.RegionEndpoint.PartitionDnsSuffix}";
        string path = string.Join('/', (options.Folder + repository).Split('/').Select(Uri.EscapeDataString));
        restic.Environment["RESTIC_REPOSITORY"] = $"s3:{endpoint}/{options.Bucket}/{path}";
        restic.ArgumentList.Add($"--option=s3.region={options.Region}");
        restic.ArgumentList.Add($"--option=s3.bucket-lookup={(options.UsesPathStyle ? "path" : "dns")}");
        if (options.CaFile.Length > 0)
        {
            restic.ArgumentList.Add($"--cacert={options.CaFile}");
        }

        if (!options.AmbientCredentials)
        {
            restic.Environment.Remove("AWS_SESSION_TOKEN");
            restic.Environment["AWS_ACCESS_KEY_ID"] = SecretFile.ReadKey(options.AccessKeyFile).Reveal();
            restic.Environment["AWS_SECRET_ACCESS_KEY"] = SecretFile.ReadKey(options.SecretKeyFile).Reveal();
        }
    }

    public void Dispose() => client.Dispose();

    /// <summary>Some stores, such as older Ceph, truncate a page without a token. Its last key then continues the listing.</summary>
    private void Continue(ListObjectsV2Request request, ListObjectsV2Response page)
    {
        if (page.NextContinuationToken is { Length: > 0 } next && next != request.ContinuationToken)
        {
            request.ContinuationToken = next;
            return;
        }

        string? last = (page.S3Objects ?? []).Select(file => file.Key)
            .Concat((page.CommonPrefixes ?? []).Select(prefix => prefix + AfterAllNames)).Max(StringComparer.Ordinal);
        (request.StartAfter, request.ContinuationToken) = string.CompareOrdinal(last, request.StartAfter) > 0
            ? (last, (string?)null)
            : throw new BackupException(
                FailureReason.InvalidTarget, $"the store cuts off its list of bucket {options.Bucket}, and cannot continue it");
    }

    private static string LastPart(string key) => key[(key.LastIndexOf('/') + 1)..];

    private static FailureReason ReasonOf(Exception e) => e switch
    {
        AmazonServiceException { ErrorCode: "NoSuchBucket" } => FailureReason.NoSuchBucket,
        AmazonServiceException { StatusCode: HttpStatusCode.InsufficientStorage } => FailureReason.StoreFull,
        AmazonServiceException { ErrorCode: { } code } when code.Contains("Quota", StringComparison.Ordinal) => FailureReason.StoreFull,
        AmazonServiceException { StatusCode: HttpStatusCode.Forbidden or HttpStatusCode.Unauthorized } => FailureReason.AccessDenied,
        AmazonServiceException { ErrorCode: "RequestTimeout" or "BadDigest" or "IncompleteBody" or "XAmzContentSHA256Mismatch" }
            or AmazonServiceException { StatusCode: HttpStatusCode.RequestTimeout or HttpStatusCode.TooManyRequests }
            or AmazonServiceException { StatusCode: HttpStatusCode.Conflict } => FailureReason.StoreUnavailable,
        AmazonServiceException { StatusCode: >= HttpStatusCode.Ambiguous and < HttpStatusCode.InternalServerError }
            or HttpRequestException { InnerException: AuthenticationException } => FailureReason.InvalidTarget,
        _ => FailureReason.StoreUnavailable,
    };

    private async Task<T> SendAsync<T>(
        string what, int attempts, int lengthBytes, Func<CancellationToken, Task<T>> send, CancellationToken token)
    {
        for (int attempt = 1; ; attempt++)
        {
            using CancellationTokenSource limit = CancellationTokenSource.CreateLinkedTokenSource(token);
            limit.CancelAfter(AnswerTimeout + TimeSpan.FromSeconds(lengthBytes / SlowestBytesPerSecond));
            try
            {
                return await send(limit.Token);
            }
            catch (Exception e) when (e is not (BackupException or OutOfMemoryException))
            {
                token.ThrowIfCancellationRequested();
                FailureReason reason = ReasonOf(e);
                if (reason != FailureReason.StoreUnavailable || attempt == attempts)
                {
                    throw new BackupException(reason, $"cannot {what} in bucket {options.Bucket}: {Explain(e)}");
                }
            }

            await Task.Delay(FirstPause * (1 << (attempt - 1)) * (0.75 + (Random.Shared.NextDouble() / 2)), time, token);
        }
    }

    private string Explain(Exception e)
    {
        string text = e switch
        {
            OperationCanceledException => "the store did not answer in time",
            AmazonServiceException { ErrorCode.Length: > 0 } answer => $"{answer.ErrorCode}: {answer.Message}",
            _ => e.GetBaseException().Message,
        };

        // Some stores quote the key that they reject.
        return options.AmbientCredentials ? text
            : SecretFile.ReadKey(options.AccessKeyFile).RemoveFrom(SecretFile.ReadKey(options.SecretKeyFile).RemoveFrom(text));
    }
}
