connections:
  postgresql:
    arunit:
      database: suites_rails
      min_messages: warning
    arunit_without_prepared_statements:
      database: suites_rails
      min_messages: warning
      prepared_statements: false
    arunit2:
      database: suites_rails_2
      min_messages: warning
