namespace Colo.Fuse.Tests;

public sealed class CommitPredictorTests
{
    [Fact]
    public void A_successful_flush_covers_every_change_that_succeeded_before_it_began()
    {
        int skippedFlushes = 0;
        for (int seed = 0; seed < 200; seed++)
        {
            Model model = new(seed);
            model.Run(requests: 500);
            skippedFlushes += model.SkippedFlushes;
        }

        skippedFlushes.ShouldBeGreaterThan(1000);
    }

    /// <summary>The weakest legal disk: FUA covers only its own write, and a flush only the changes that ended before it.</summary>
    private sealed class Model(int seed)
    {
        private readonly Random random = new(seed);
        private readonly CommitPredictor predictor = new();
        private readonly List<Action<bool>> running = [];

        /// <summary>Change 0 is from an earlier process.</summary>
        private readonly HashSet<int> cached = [0];

        public int SkippedFlushes { get; private set; }

        public void Run(int requests)
        {
            double disorder = random.NextDouble() * 0.4;
            for (int request = 1; request <= requests; request++)
            {
                if (Chance(disorder) ? Chance(0.5) : request % 2 == 0)
                {
                    BeginFlush();
                }
                else
                {
                    BeginChange(request, Chance(disorder / 4) ? null : 4096);
                }

                while (running.Count > 0 && !Chance(disorder))
                {
                    int index = random.Next(running.Count);
                    running[index](!Chance(disorder / 4));
                    running.RemoveAt(index);
                }
            }
        }

        private void BeginChange(int change, int? writeBytes)
        {
            long? commit = predictor.BeginChange(writeBytes);
            bool hasFua = commit is not null && writeBytes is not null;
            running.Add(hasSucceeded =>
            {
                predictor.EndChange(commit, hasSucceeded);
                if (hasSucceeded && !hasFua)
                {
                    cached.Add(change);
                }
            });
        }

        private void BeginFlush()
        {
            if (!predictor.BeginFlush(out long? covered))
            {
                cached.ShouldBeEmpty($"seed {seed}");
                SkippedFlushes++;
                running.Add(_ => predictor.EndFlush(covered, hasSucceeded: true));
                return;
            }

            int[] flushed = [.. cached];
            running.Add(hasSucceeded =>
            {
                predictor.EndFlush(covered, hasSucceeded);
                if (hasSucceeded)
                {
                    cached.ExceptWith(flushed);
                }
            });
        }

        private bool Chance(double probability) => random.NextDouble() < probability;
    }
}
