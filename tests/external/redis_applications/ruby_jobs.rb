# Realistic jobs of Ruby libraries. Usage: ruby_jobs.rb NAME URL TASKS. The last line of output has the versions and the time.

require "json"
require "redis"

NAME, URL = ARGV
TASKS = Integer(ARGV[2])
BULK = 100 + 2 * TASKS

def check(what, actual, expected)
  raise "#{what}: expected #{expected.inspect[0, 200]}, got #{actual.inspect[0, 200]}" unless actual == expected
end

def now = Process.clock_gettime(Process::CLOCK_MONOTONIC)

def measure(*versions)
  started = now
  yield
  puts JSON.generate(versions: versions, ms: (now - started) * 1000)
end

def rails_cache
  require "active_support"
  require "active_support/core_ext"
  # By default the store hides errors, and gives up after a second.
  cache = ActiveSupport::Cache.lookup_store(
    :redis_cache_store,
    url: URL, namespace: "app", read_timeout: 60, write_timeout: 60, connect_timeout: 60,
    error_handler: ->(exception:, **) { raise exception }
  )
  pages = (0...BULK).to_h { |i| ["page:#{i}", { id: i }] }
  large = Random.bytes(2_000_000)
  measure("Rails #{ActiveSupport.version}", "redis-rb #{Redis::VERSION}") do
    cache.write_multi(pages)
    check("read_multi", cache.read_multi(*pages.keys), pages)
    check("fetch_multi", cache.fetch_multi(*pages.keys, "new") { 1 }.size, BULK + 1)
    cache.write("report", large, expires_in: 60)
    check("a large value", cache.read("report"), large)
    check("increment", cache.increment("views", 2, expires_in: 60), 2)
    cache.delete_matched("page:*")
    check("delete_matched", cache.read_multi(*pages.keys), {})
    replies = cache.redis.multi { |transaction| BULK.times { |i| transaction.incr("n:#{i}") } }
    check("MULTI", replies, [1] * BULK)
  end
end

def sidekiq
  require "sidekiq"
  require "sidekiq/api"
  require "sidekiq/cli"
  require "sidekiq/launcher"
  Sidekiq.logger.level = :fatal
  Sidekiq.redis = { url: URL, size: 12, network_timeout: 60 }
  Object.const_set(:CountJob, Class.new do
    include Sidekiq::Worker
    def perform(n) = Sidekiq.redis { |redis| redis.hincrby("done", n, 1) }
  end)
  Sidekiq.options.merge!(queues: ["default"], concurrency: 5, timeout: 30, poll_interval_average: 0.1)
  launcher = Sidekiq::Launcher.new(Sidekiq.options)
  measure("Sidekiq #{Sidekiq::VERSION}") do
    immediate, due = (0...TASKS).map { |n| [n] }.partition { |(n)| n % 5 != 0 }
    Sidekiq::Client.push_bulk("class" => CountJob, "args" => immediate)
    Sidekiq::Client.push_bulk("class" => CountJob, "args" => due, "at" => Time.now.to_f - 1)
    Sidekiq::Client.push_bulk("class" => CountJob, "args" => [[-1]] * BULK, "queue" => "idle")
    check("Stats", Sidekiq::Stats.new.then { |stats| [stats.enqueued, stats.scheduled_size] }, [immediate.size + BULK, due.size])
    launcher.run
    Sidekiq::Scheduled::Enq.new.enqueue_jobs
    deadline = now + 240
    sleep 0.02 until Sidekiq.redis { |redis| redis.hlen("done") } == TASKS || now > deadline
    check("executions", Sidekiq.redis { |redis| redis.hvals("done") }, ["1"] * TASKS)
  end
  $stdout.flush
  # The workers are blocked in BRPOP.
  exit!(0)
end

{ "rails" => method(:rails_cache), "sidekiq" => method(:sidekiq) }.fetch(NAME).call
