namespace Colo.Nbd.Client;

/// <param name="Requests">Total submitted. Each piece of a split request counts.</param>
/// <param name="Errors">Total of failed requests.</param>
/// <param name="Sends">Total of socket sends. One send can carry many requests.</param>
/// <param name="InFlight">Requests that await their reply.</param>
/// <param name="Waiting">Requests that are not sent yet.</param>
/// <param name="OldestInFlight">Age of the oldest request in flight, or zero.</param>
public readonly record struct NbdClientCounters(long Requests, long Errors, long Sends, int InFlight, int Waiting, TimeSpan OldestInFlight);
