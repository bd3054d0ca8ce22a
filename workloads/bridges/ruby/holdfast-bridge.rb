# Lets Holdfast call with_lock(name, ttl_ms) { work } in the file named on the command line. Each call runs in its own thread.
require "json"

module HoldfastBridge
  JobFailed = Class.new(StandardError)
  REPORTS = $stdout.dup.tap { |io| io.sync = true }
  REPORTING = Mutex.new
  ENDINGS = {}

  def self.now_ns = Process.clock_gettime(Process::CLOCK_MONOTONIC, :nanosecond)

  def self.report(*words) = REPORTING.synchronize { REPORTS.write("#{JSON.generate(words)}\n") }

  def self.run(call, name, ttl_ms)
    error = nil
    since_ns = now_ns
    begin
      with_lock(name, ttl_ms) do
        report("work", call, now_ns - since_ns)
        failure = ENDINGS[call].pop
        since_ns = now_ns
        raise JobFailed, failure if failure
      end
    rescue Exception => e
      error = e.is_a?(JobFailed) ? e.message : "#{e.class}: #{e.message}".scrub
    end
    report("over", call, now_ns - since_ns, error)
    ENDINGS.delete(call)
  end

  def self.serve
    report("ready")
    $stdin.each_line do |line|
      step, call, *arguments = JSON.parse(line)
      next ENDINGS[call].push(*arguments) if step == "end"

      ENDINGS[call] = Queue.new
      Thread.new { run(call, *arguments) }
    end
  end
end

# Redirect the lock's own output to stderr, because stdout carries the messages to Holdfast.
$stdout.reopen($stderr)
begin
  load ARGV[0]
rescue ScriptError, StandardError => e
  abort "#{e.class}: #{e.message}"
end
abort "it must define with_lock(name, ttl_ms), which yields" unless respond_to?(:with_lock, true)
HoldfastBridge.serve
# Holdfast has closed stdin. Exit immediately, because the pending lock calls would never be finished.
exit!(0)
