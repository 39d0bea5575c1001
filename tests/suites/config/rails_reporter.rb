# Loads the Rails tests that the arguments match, selects among them and records their outcomes.
# `execution.py` describes the files.
require "json"
require "logger"
require "minitest"
require "set"

module Reporter
  SELECTION = JSON.parse(File.read("/tmp/selection.json"))
  FINISHED = SELECTION["finished"].to_set
  EVENTS = File.open("/tmp/events.jsonl", "a").tap { |file| file.sync = true }

  def self.record(test, outcome, message = "", detail = "")
    event = { test:, outcome:, message:, detail: }.transform_values { |text| text.dup.force_encoding("UTF-8").scrub }
    EVENTS.puts(JSON.generate(event))
  end

  def run_one_method(klass, method)
    test = "#{klass.name}##{method}"
    Reporter.record(test, "started")
    super.tap do |result|
      failure = result.failure
      next Reporter.record(test, "passed") unless failure

      error = failure.error
      detail = [error.try(:sql), *error.backtrace&.grep(%r{/test/})&.first(5)].compact.join("\n")
      Reporter.record(test, result.skipped? ? "skipped" : "failed", "#{error.class}: #{error.message}", detail)
    end
  end

  # Minitest matches its filter with each test's name, both without and with the class.
  def self.===(test)
    test.match?(/\A[A-Z][\w:]*#/) && !FINISHED.include?(test) && SELECTION["parts"].any? { |part| test.include?(part) }
  end

  module Selection
    def run(reporter, options = {})
      super(reporter, options.merge(filter: Reporter))
    end
  end
end

Minitest.singleton_class.prepend(Reporter)
Minitest::Runnable.singleton_class.prepend(Reporter::Selection)

files = ARGV.flat_map { |pattern| Dir.glob(pattern).tap { |found| abort "no file matches #{pattern}" if found.empty? } }
# Both servers get the tests in the same order.
ARGV.replace(["--seed=1"])
files.each { |file| require File.expand_path(file) }
